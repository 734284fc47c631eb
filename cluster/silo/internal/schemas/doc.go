// Package schemas keeps a build from data that it would misread. The Judge has the silo's copy of the cluster's schemas. The
// Exchange asks other silos for theirs. The Record enters the build in ledger 0.
//
// The silo's copy is schemas.json in its directory. Silos of earlier releases do not enter themselves in the record, so
// the others note their incarnations.
package schemas
