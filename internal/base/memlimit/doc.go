// Package memlimit keeps large data from exhausting the memory. A [RowReader] cuts huge rows while they arrive, and a
// [Spool] keeps bytes in a temporary file.
package memlimit
