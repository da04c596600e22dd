// Package tablestate remembers the member, the marks and the phase of each table, and decides what repair it needs.
// Packages membership, content and partitions notice and set marks, package repair acts on them, and a [Store]
// remembers both for the next checkpoint.
//
// A member records how a table is published. A mark says why its topic may not match it. A mark is either due
// ([DueMarks]) or a warning ([WarningMarks]). A [Phase] names what happens to the table besides the stream.
//
// DESIGN.md says what ends a mark, and when a table is sent whole.
package tablestate
