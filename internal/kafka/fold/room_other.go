//go:build !linux && !darwin

package fold

import (
	"math"
	"os"
)

// freeBytes knows no limit on this system. A full disk then fails the write.
func freeBytes(*os.File) (uint64, error) { return math.MaxUint64, nil }
