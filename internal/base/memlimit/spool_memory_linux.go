package memlimit

import "golang.org/x/sys/unix"

// inMemory reports whether the files in dir count as this process's memory.
func inMemory(dir string) bool {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return true // nothing shows that it is a disk
	}
	kind := uint32(fs.Type) // signed on some architectures
	return kind == unix.TMPFS_MAGIC || kind == unix.RAMFS_MAGIC
}
