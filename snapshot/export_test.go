package snapshot

// AddPlace sets the place of a chunk's newest row.
func (c *Chunk) AddPlace(place uint64) { c.places = append(c.places, place) }
