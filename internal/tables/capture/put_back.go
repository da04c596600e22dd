package capture

// PutBack returns the outbox row at which Emit has just failed to its read, and reports whether it could. Only then
// may the batch be delivered: otherwise its checkpoint would cover that row.
func (e *Emitter) PutBack() bool { return e.merger.PutBack() }
