// Package membership detects that the stream may have missed changes of a table, and has the table re-read
// (DESIGN, invariant 10).
//
// A table can be removed from its publication and added again, replaced by another table, or rewritten. The stream
// shows none of this. [View.Poll] finds it in the catalog. A [Tracker] passes that to a tablestate.Store, compares
// each record with the earlier ones, and marks the tables that package repair must decide about.
package membership
