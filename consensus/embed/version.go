package embed

import (
	"cmp"
	"runtime/debug"
	"sync"
)

const (
	modulePath       = "github.com/coterie-go/coterie"
	unstampedVersion = "(devel)" // the word of the go command for a build without a version
)

// ownVersion returns the version of this library in the running program. It is never empty.
var ownVersion = sync.OnceValue(func() string {
	build, ok := debug.ReadBuildInfo()
	if !ok {
		return unstampedVersion
	}
	return versionIn(build)
})

func versionIn(build *debug.BuildInfo) string {
	module := &build.Main
	if module.Path != modulePath { // the version of a program that embeds a node says nothing about the formats of the node
		module = new(debug.Module)
	}
	for _, dependency := range build.Deps {
		if dependency.Path == modulePath {
			module = cmp.Or(dependency.Replace, dependency)
		}
	}
	return cmp.Or(module.Version, unstampedVersion)
}
