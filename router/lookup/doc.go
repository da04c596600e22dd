// Package lookup asks the database for what a router needs and the stream lacks. That is primary keys, types, the
// definition of tables with hidden columns, and the large (TOAST) values that an update leaves unchanged.
package lookup
