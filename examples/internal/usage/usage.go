// Package usage adds a -h flag to the example programs.
package usage

import (
	"flag"
	"fmt"
)

// Parse parses the command line. With -h the program prints its description and its flags, and ends.
func Parse(about string) {
	Describe(about)
	flag.Parse()
}

// Describe sets the description, for a program that parses its command line in another way.
func Describe(about string) {
	flag.Usage = func() {
		_, _ = fmt.Fprintln(flag.CommandLine.Output(), about)
		flag.PrintDefaults()
	}
}
