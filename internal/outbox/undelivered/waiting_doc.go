// Package waiting implements dead-letter.events: wait (DESIGN, invariant 12).
//
// An event that cannot be delivered ends the session with an *Error, and the next session tries it again. Nothing about
// the wait is stored: the event is still in the WAL or in its table. A WaitBoard shows the wait across those sessions.
// Only an operator's Skip makes the event a dead letter.
//
// A row that may be the copy of an event waits in the same way, with any file. Its Skip sends it or leaves it out.
package undelivered
