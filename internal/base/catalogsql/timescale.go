package catalogsql

// HasTimescale is true if TimescaleDB is installed in the database.
const HasTimescale = `EXISTS (SELECT FROM pg_catalog.pg_extension WHERE extname = 'timescaledb')`

// CompressedChunks follows FROM, and needs HasTimescale. Its rows have chunk_schema, chunk_name, hypertable_schema and
// hypertable_name.
const CompressedChunks = `timescaledb_information.chunks WHERE is_compressed`
