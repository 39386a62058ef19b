// Package tutorials holds no code. Its test follows each page docs/tutorial*.md as a reader would, in an empty directory.
//
// The test understands three things in a page:
//
//   - A block of Go is saved under the file name that ends the paragraph before it, as in "Save this as `main.go`:".
//   - A console block has commands, which begin with "$ ", and their whole standard output. All commands run in one shell.
//   - Each page plants at least one bug, in these words: "In `main.go`, replace `old` by `new`. `TestName` fails".
package tutorials
