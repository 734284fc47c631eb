// Package schemas keeps a build from data that it would misread. The Judge has the silo's copy of the cluster's schemas. The
// Exchange asks other silos for theirs. The Record enters the build in ledger 0.
//
// The silo's copy is schemas.json in its directory. Silos of earlier releases do not enter themselves in the record, so
// the others note their incarnations.
//
// Package silo makes all three for each incarnation. judge.go lists the four moments of a start at which the build is
// judged.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A schema describes the stored types of one kind. Generated code has it.
//   - The record is the cluster's list of all schemas that have run, and of the build of each store: a builds.Known in
//     ledger 0. Its serial number grows with each change.
//   - An incarnation enters the record by adding itself and its schemas. Only then may it join.
//   - A build fits if it can read all that the schemas in the record describe. It may run beside another if that can read
//     what it writes.
//   - The backfill converts stored values to a new version in the background. A migration may be removed only when that has
//     finished.
//   - A kind is the declared name of a type of grains, or of a variable. A part is what a kind stores under one name, such
//     as a state. A part has a version, and a migration converts the values of an older one.
//   - A difference is one way in which a build departs from a schema that has run. Three classes get advice of their own.
//     TooNew: values are written in a version that the build lacks. Unconverted: the build has removed a migration, which is
//     safe only once the backfill has finished. Regroups: the build would look for a grain on another silo, because
//     //grain:group has changed.
//   - To notice a silo of an earlier release is to enter it in the record on its behalf.
//   - A setback is the start of a build that may write an older version than an earlier build did. A backfill from before
//     the last setback of a kind proves nothing.
//   - An accepted kind is one in silo.Config.AcceptSchemas. Its differences refuse no build.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package schemas
