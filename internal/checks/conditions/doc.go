// Package conditions runs the packages for services through hard conditions, as whole Nodes and in virtual time.
// It has tests only. They write their results to docs/conditions.md, and docs/guarantees.md sums them up.
//
// Each condition is a row of scenarios that name no package. A scenario sees a group of nodes that write, delete and read
// keys. An adapter gives that shape to one package, and states which features the package has. A history judges each read.
// After each scenario the healthy nodes must work and agree.
//
//   - A plain go test runs a sample of the scenarios. COTERIE_FULL=1 runs all quick ones, as .ci/run does. The flag -full adds the rest.
//   - To add a package, write an adapter and list it in adapters_test.go. Pass each setting through the function tuned,
//     and each Config through the function lifted.
//   - A scenario that fails must have a line in failing_test.go. Delete the line when the fault is corrected.
//   - After each such change, run: go test ./internal/checks/conditions -run Page -update
//   - To see the logs of one scenario, run: COTERIE_FULL=1 go test ./internal/checks/conditions -v -run 'Row04/^abd$/empty' -logs
package conditions
