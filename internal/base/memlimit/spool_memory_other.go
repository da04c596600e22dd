//go:build !linux

package memlimit

// inMemory is false: only Linux charges a process for the files that it keeps in memory.
func inMemory(string) bool { return false }
