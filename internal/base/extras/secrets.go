package extras

// Secrets remembers the columns that are withheld until the file names them. Tables are OIDs, and numbers are attnums.
type Secrets interface {
	// Withheld returns the last known names of a table's withheld columns, by number.
	Withheld(table uint32) map[int16]string
	// Withholds decides about a column by its name. looksSecret is what its name and type suggest.
	Withholds(table uint32, column string, looksSecret bool) bool
	// Follow keeps a column withheld under all its later names.
	Follow(table uint32, number int16, column string)
}
