// Package survey decides which tables can be captured (DESIGN, invariant 11). The start and the running connector use
// the same checks.
//
// A survey only reads the catalog. It needs no slot, no publication and no Kafka connection:
//
//	s := survey.New(options)
//	result, err := s.Run(ctx, survey.Input{Conn: conn, Role: role})
//	// result.SetAside lists the tables that cannot be captured, each with a remedy.
//	err = s.VerifyStart(ctx, result) // what a start would refuse
//
// Invariants:
//
//  1. A problem with one table does not end the capture of the others. A start is refused if it is the first and the
//     configuration names the table explicitly, or if the table is captured and the configuration does not match it.
//  2. If a captured table's problem can pass, the stream first waits for it (ErrHeld).
//  3. A table that is set aside is not read, and its changes in the stream are dropped. It stays published if that is
//     safe, and it is re-read when it returns.
package survey
