// Package backups captures a silo's part of a backup at one position of the ledgers, and lets an administrator pull it.
//
// The client (siloctl backup) drives the backup with requests of link.ServiceBackup. [Backups.Serve] answers
// each step:
//
//  1. Prepare: a silo that stores the events of streams itself prepares them (archive.go).
//  2. Hold: the silo pauses applying ledger 0, and the ledgers that it leads. It answers with its position.
//  3. Capture: the silo applies ledger 0 up to the position in the request, and takes snapshots of the ledgers and its variables.
//  4. GoOn: the silo applies entries again. Its capture is valid only if the ledgers were paused until this step.
//  5. Pull and File: the administrator fetches the parts of the capture, and the contents of files, in numbered chunks.
//  6. End: the silo drops the capture.
//
// The position of step 3 is the greatest that any silo has reported in step 2. Transactions change variables, and silos replicate
// those changes to each other. So a silo that applied more entries would put changes into the variables of other silos that the
// captured ledger lacks. That is why all silos stay at one position until all of them have captured.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A ledger is paused while its replica applies no entries: see ledgers.Gate. A pause ends automatically after
//     pauseTimeout.
//   - A ledger's FSM applies its log, and has the Gate. Hold closes the gate, Advance lets entries pass up to a position, and
//     Open ends the pause. Drained is the position up to which this silo's variables have the changes of transactions.
//   - A capture is the snapshots that one silo has taken for one backup. A part is one stream of bytes of a capture.
//   - The event archive is the part of a backup that holds the events of streams.
//   - Unconfirmed changes (Owed in the API) are changes of variables that the ledger still keeps, because a silo has not
//     confirmed them as durable.
//   - A hash list (link.BackupReply.Outline) has the keys, sizes and hashes of the next sections of a part. It is sent
//     first, so that siloctl asks only for the sections that it lacks: see backup.Sender.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package backups
