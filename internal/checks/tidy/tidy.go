// Package tidy holds no code: its tests check the rules for this library's code and documents.
// docs/design.md has the layers and their reasons. The failure of each other test states its rule.
package tidy
