// Package children accounts for the rows that leave a table with one of its INHERITS children, under source.children:
// follow. DROP TABLE and NO INHERIT send no deletes, and a repair of the parent covers only records that are its own.
//
// So the checkpoint lists the names under which children write to the topic of their root. When a child has departed,
// the root adopts its records. They are then rows that the root lacks, like those of a dropped partition: verify reports
// them, and a repair deletes them. Only the root's own rows are read for that, and usually it has none.
//
// Invariants:
//
//  1. A record enters the topic only with a checkpoint that lists its name, and not as departed. A sweep asks for the
//     adopted names after it has noted the topic's end, so it never adopts a row of a child that exists.
//  2. A child departs only after the stream has passed it, and in the checkpoint that has the root's mark.
//  3. An adoption ends with the root's last mark and repair. The rows are then deleted, or accepted.
package partitions
