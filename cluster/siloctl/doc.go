// Command siloctl shows the state of a cluster and its data, changes its membership, and takes backups.
//
//	siloctl status  --silos 10.0.0.1:7000      whether the cluster is healthy, and if not, why, and what to do
//	siloctl members --silos dns:silos:7000     the silos, their states and their roles in the Raft logs
//	siloctl grains  --silos file:/etc/silos    active grains, variables and operators per kind and silo, and the longest calls
//	siloctl slots   --silos nats://n:4222/wine the slots that each silo holds, and those that are moving
//	siloctl flow    --silos 10.0.0.1:7000      the running dataflow graph, with rates and lag; --svg FILE draws it
//	siloctl schema  --silos 10.0.0.1:7000      the kinds, whether the running builds agree on them, and undeclared data
//
// --silos accepts the same values as cluster.Config.Silos. The environment variables MARTINELLI_SILOS, MARTINELLI_CA,
// MARTINELLI_CERT and MARTINELLI_KEY are the defaults of --silos, --ca, --cert and --key.
// One silo that answers is enough, and no majority is needed. With --json each of these commands prints one
// document, the [cluster.Report], which has the counts of grains, the graph or the kinds if the command asks for them.
//
// docs/monitoring.md explains the main terms that members and status print. These are the others:
//
//	membership      the membership version, which increases when silos join or leave, and when slots move. A restored cluster
//	                starts at a large number. Each silo's row shows the version it knows. In JSON it is "view"
//	since           the membership version in which the silo entered its state
//	leader, ledger  the leaders of the membership log and the ledger, even if only other silos reach them
//	applied         the silo's position in the membership log, which may lag briefly
//	version         Martinelli's version; v0.0.0 or (devel) if built from a clone
//	incarnation     increases each time the silo joins
//	store id        the id of the silo's DataDir, which survives restarts
//
// Four commands change the cluster. Silos accept them only from administrators, who present the cluster's secret
// (--secret-file, or the environment variable MARTINELLI_SECRET) or a certificate with a name in the silos'
// Config.Operators. A silo with neither TLS nor a secret accepts them from its own machine.
//
//	siloctl drain ADDR|ID        moves a silo's work to the other silos, then shuts it down gracefully
//	siloctl remove ADDR|ID       removes a silo's store permanently: its directory cannot be used again
//	siloctl return-rights ID     reclaims the rights to bounded counters of a removed store that had no graceful shutdown
//	siloctl init ADDR,ADDR,…     bootstraps a cluster from waiting silos that were started without a list
//
// To decommission a machine, drain its silo and then remove it. A restart needs neither. A silo that has lost its
// directory rejoins as a new store: remove the old store by its id. Each command's --help says when it is refused, and
// what to do then. These commands wait for completion, and print progress on standard error. With --json, they print a
// document with the fields order, silo, done and, after a failure, problem.
//
// Three commands manage linked regions. The command status shows their links:
//
//	siloctl remove-region NAME   unlinks another region
//	siloctl relink-region NAME   links a removed region again
//	siloctl drop-global NAME     deletes a global variable or family in all regions
//
// Four commands handle backups and recovery. Their --help describes the steps:
//
//	siloctl backup DIR           writes a consistent copy of a running cluster into a new directory
//	siloctl verify DIR           checks the integrity of a backup, and describes it
//	siloctl restore DIR DATADIR  creates the data directory of a new cluster's first silo from a backup
//	siloctl recover DIR...       does the same from the directories of surviving silos, after a quorum is permanently lost
//
// The commands verify, restore and recover do not contact any silo. They accept the connection flags, and ignore them.
//
// These commands show and change stored values and accounts, without the application's binary. They are for administrators:
//
//	siloctl list [KIND]          the kinds that store something, or the keys of one
//	siloctl get KIND KEY         what a grain, a variable or a run has stored, or a view
//	siloctl put KIND KEY JSON    replaces a state, a set, a map or a register, if it still has the tag that --if names
//	siloctl export FILE          writes JSON Lines or CSV, from the cluster or from a backup; --entries: a map or a set as a table
//	siloctl import FILE          loads such a file
//	siloctl erase KIND KEY…      deletes grains, runs and variables, and purges their data from the disks of all silos
//	siloctl delete-account WHO   ends the login of a principal, and erases its data now
//	siloctl deleted-accounts     lists the deleted accounts that await their erasure
//	siloctl revoke WHO           ends the sessions of a principal, and its sign-ins to the dashboard
//
// One command manages sagas, and acts as a client of the cluster:
//
//	siloctl sagas [SAGA]         the unfinished runs; with show, resume, repair, cancel or abandon SAGA ID, one of them
//
// One command manages background work that has run out of attempts, and is for administrators:
//
//	siloctl dead-letters         the events, durable calls and ticks; with show, retry or drop ID, those dead letters
//
// One command shows the progress of a schema change:
//
//	siloctl migrations           how many stored values are converted or moved; --wait waits until no old ones remain
//
// The exit code is 0 if the cluster is healthy, or the command succeeded; 1 if not (standard error and the document
// say why); 2 if the command line is wrong; and 3 if no silo answered. Background work that fails is a warning, and
// changes the exit code only with status --strict.
//
// The command status does not connect as a client: a client needs a majority, and the command must explain a cluster that
// has none. The command sagas calls grains, so it is a client.
//
// The commands sagas and dead-letters, and those for stored values, require a majority. Just after a start, the command
// grains may show no active grains: when a silo joins, the grains whose slots move to it are deactivated until their next call.
//
// # CSV
//
// A table survives a round trip through a spreadsheet unchanged. Export prefixes the following values with an apostrophe, which
// import removes:
//
//   - A text that begins like a formula, a number, an amount or a date, or with an apostrophe: '=1+1, '007.
//   - A number with more than two decimals, with an exponent, or with more than 11 digits (8 before a point): '1.234,
//     which would be 1234 in German.
//   - A text with a carriage return, with bytes that are not UTF-8, or with a formula after a semicolon, a tab or a line
//     end. It becomes a string of JSON: '"x\u003b=1+1".
//
// The exception is a cell of over 32,750 characters, which Excel breaks into several rows. Export writes it as JSON in which
// no formula can begin, and import refuses the broken cell. Edit such a file with another program.
//
// Import keeps the apostrophe of a name like 's-Hertogenbosch or 't Hooft. It refuses any other apostrophe at the start of a
// text: write two for one, or pass --keep-apostrophes if the file is not an export. It accepts any line endings, empty rows, and
// columns in any order and case. Spaces around a key are ignored, unless an apostrophe precedes the key. Spaces around a text
// value are kept.
//
// Lines above the header are skipped. Import prints the first ten and the range of the others. With --json, the member
// lines_above_header lists them all.
//
// For a table from a database, --key-column id takes the keys from the column id, which also fills a field of that name. With
// --entries, those are the keys of the map's entries. --ignore skips a column. With --null NULL, a cell NULL is empty, in
// quotes too, and 'NULL is that text.
//
//   - Booleans may be true, t, yes, on, 1 or WAHR, for example.
//   - The number 1,500 requires --decimal unless semicolons separate the cells, and 1.500 unless commas do.
//   - The date 01/02/2026 requires --dates. So does 01.02.2026, if it is in January.
//   - With --entries, 1,500 and 1.500 always require --decimal, and 01.02.2026 always requires --dates.
//   - Thousands may be separated by commas, points, spaces or apostrophes: 1,234.5. The integer 1.000 requires --decimal.
//   - Years of two digits, and times that a zone's clocks skip or repeat, are errors.
//
// A row without a tag is refused if it does not look like a record: its key is a word such as Total, it has only the sums of the
// rows above, or all its other cells are empty and there are several. Remove the row, or write an apostrophe before its key. A
// repeated header and a comment in JSON Lines are refused too.
//
// With --entries, a field may be a pointer to a string, a number, a boolean or a time. An empty cell then means nil. To
// point to an empty string, write an apostrophe and two double quotes: '"".
//
// # Export and import
//
// The memory use of an export does not grow with the number of values. An import needs about 50 bytes of memory per line, and 34
// bytes on disk. A state may appear in only one line. --overwrite implies --create. The command lists the first ten lines whose
// states were kept as they were, and every line that is in doubt. Of the errors in a file, it lists ten per column and ten for
// whole lines. Errors that depend on the silos' limits or stored values appear once the other errors are fixed.
//
// An export holds one whole variable in memory at a time. With --entries, an import sends up to 16,384 rows or 4 MiB in one
// request, and the silo reads the whole variable for each request.
//
// With --check, import prints the counts that a real import would have, and exits with 1 only on an error. Import accepts
// a CSV file that has a header and no rows. It rejects a completely empty file, unless you pass --allow-empty.
//
// Only a silo can migrate the values of a variable, and export --backup contacts no silo. So if a variable in the backup has
// values that are not migrated yet, export writes the whole variable in the old version, and says so in the field "problem".
// Import rejects a variable that has that field. To get a file that you can import, restore the backup, and export from the
// restored cluster.
//
// An MVRegister is exported with all its concurrent values. Before you import it, remove all but one from the file.
//
// With --kind, import stores JSON Lines under that kind instead of the kind that the file names. The fields of both kinds
// must have the same names. The tags are then ignored, and the values must have the present version of their own kind. A
// kind that the cluster does not know counts as an earlier name, with the same versions.
//
// Before an import sends a line, it records the line in FILE.progress, identified by its state and its value. When the command is
// run again, it only compares those lines with their states, and keeps a state that the application has changed or cleared. It
// removes the progress file at the end, unless a line is in doubt or was left unapplied in this way. It refuses a progress file
// that belongs to another cluster.
package main

// For maintainers.
//
// program.run (main.go) finds the command by its name. The commands differ in how they reach the cluster:
//
//	commands                main.go         one cluster.Inspect, printed by table.go, flow.go, schema.go and turns.go
//	adminCommands           admin.go        one call of a cluster.Operator; also backup.go and regions.go
//	dataCommands            data.go         cluster.Data; also export.go, import.go, erase.go and accounts.go
//	localCommands           backup.go       no connection
//	dead-letters            deadletters.go  cluster.Operator
//	migrations              migrations.go   cluster.Operator
//	sagas                   sagas.go        cluster.Client; sagas_repair.go also uses cluster.Data
//
// # Terms
//
//   - An admin is a connection with an administrator's rights: a cluster.Operator, or a fake in tests.
//   - An admin command is a command that changes the cluster, or backs it up. The JSON output calls it an "order".
//   - A store is the data directory of a silo. Its id identifies the silo across restarts.
//   - A kind is a grain type, a variable or a saga. A state is one stored field of a grain.
//   - A record (cluster.Record) is one stored value as JSON. Its tag identifies that value, like an HTTP ETag, so that put and
//     import replace only what was read.
//   - A tick is one firing of a reminder.
//   - A run is one execution of a saga, except where it is a run of a command.
//   - The entries of a map or a set are its elements. With --entries, each is one row of a CSV file.
//   - A line of an import is unapplied if its stored state differs from the line, and is left as it is. The output calls that
//     outcome "kept".
//   - An erasure deletes data, and then purges it from the disks of all silos.
//   - A global variable is a variable that all linked regions share.
