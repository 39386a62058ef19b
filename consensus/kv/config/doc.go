// Package config keeps a typed value in a replicated kv store. Running processes get its changes without a restart.
//
// Use it for limits, feature flags and routing rules that a program reads on each request: [Live.Get] is one atomic load.
// Do not use it for secrets, because the store keeps the values in the clear. Processes get a change at slightly different
// moments. If a decision needs the newest value, read it in a transaction of package kv.
//
// # Guarantees
//
//   - A reader sees a whole value, never half of a change. A reload never writes to a value that a reader has.
//   - Put rejects a value that does not decode or validate.
//   - Put is conditional on the version, so that concurrent operators lose no change.
//   - A reader rejects a value that it cannot decode or validate, such as a value with an unknown field. It keeps the last
//     good value and reports the error. If it starts at such a value, it takes the newest good version of the history.
//   - During an outage Get returns the last value. Err reports the outage within 10 s.
//   - If the store is replaced by an empty one or by a backup, a reader takes the value of the new store, even an older
//     version. If the new store has no value, the reader keeps its last value and Err returns ErrNoVersion.
//     Put the value again in that case. The reader logs the replacement, and needs no restart.
//
// # Limits
//
// An encoded value has at most 256 KiB. The last 100 versions stay under keys of their own, so the compaction of the
// store does not affect History and Rollback.
package config
