package relay

// The sinks of the scripts and of the simulation have no partitions to check.

func (*bench) NeedsDelivery() bool { return false }

func (simSink) NeedsDelivery() bool { return false }
