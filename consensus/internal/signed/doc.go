// Package signed holds the client rules that the Byzantine protocols share.
// A [Client] signs its requests and waits for f+1 equal replies. [NewTable] executes each request once.
//
// Sections (§) refer to Castro and Liskov, Practical Byzantine Fault Tolerance, OSDI 1999.
package signed
