//go:build !linux && !darwin

package embed

func freeBytes(string) int64 { return -1 }
