// Package databases holds no code: its tests run all SQL of the library on real PostgreSQL, MariaDB and PgBouncer servers.
// It is a module of its own, because it needs their drivers. CONTRIBUTING.md says how to run it.
package databases
