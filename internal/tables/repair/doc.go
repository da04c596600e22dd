// Package repair takes a table from the need for a repair to its end: a comparison, an approval, a read, a sweep, or a
// mark. Package tablestate decides, and this package acts. Nothing else orders a read for a repair, or stores one.
package repair
