// Package schemas prevents a build from accessing data that it would misread. The Judge checks the compatibility of the build,
// and holds the silo's copy of the cluster's schemas. The Exchange fetches the copies of other silos. The Record registers the
// build in ledger 0.
//
// The silo's copy is schemas.json in its data directory. Silos of earlier releases do not register themselves in the record, so
// the other silos register those incarnations for them.
//
// Package silo creates all three for each incarnation. judge.go lists the four points during startup at which the build is
// checked.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A schema describes the stored types of one kind. It is part of the generated code.
//   - The record is the cluster's list of the schemas of all builds that have run, and of the build of each store: a builds.Known
//     in ledger 0. Its serial number grows with each change.
//   - An incarnation registers ([Record.Enter]) by adding itself and its schemas to the record. Only then may it join.
//   - A build is compatible if it can read all data that the schemas in the record describe. It may run alongside another build
//     if that build can read what it writes.
//   - The backfill converts stored values to a new version in the background. A migration may be removed only once the backfill
//     has finished.
//   - A kind is the declared name of a grain type or of a variable. Each stored field of a kind (wire.PartSchema), such as a
//     state, has a version, and a migration converts the values of an older version.
//   - A difference is one way in which a build departs from a schema in the record. Three classes have their own advice. TooNew:
//     values are written in a version that the build lacks. Unconverted: the build has removed a migration, which is safe only
//     once the backfill has finished. Regroups: the build would look for a grain on another silo, because //grain:group has
//     changed.
//   - A rollback (counted in Setbacks) is the start of a build that may write an older version than an earlier build did. A
//     backfill from before the last rollback of a kind proves nothing.
//   - An accepted kind is one in silo.Config.AcceptSchemas. Its differences never cause a build to be refused.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package schemas
