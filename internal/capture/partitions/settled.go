package partitions

// Settled reports whether the last poll has compared all trees. It is false if there was no table.
func (w *Watcher) Settled() bool { return w.digest != "" }
