// Package configs holds no code. Its tests check that no constructor changes a slice or a map of its Config.
// They also check that no Start ignores a field of its Config.Driver.
//
// A Config is passed by value, but the caller still owns its slices, and often gives one slice to several nodes.
// A constructor may keep such a slice. It must not sort it, write to it, or append into its spare capacity.
//
// The tests run each Core and each Node for a few virtual seconds without requests. They miss a write that only a request
// causes, and a write behind a pointer or an interface. To add a Config, list it in rows_test.go.
//
// The tests also check that each exported duration field either rejects a value without a unit, or has a reason to accept it.
// To add such a field, list it in units_test.go.
package configs
