// Command chaos disturbs silo processes under load, and checks what they have done.
//
//	go run -tags faults ./integration/search/chaos [--seed 1] [--seeds 1] [--duration 98s] [--only NAMES] [--short] [--ledgers N]
//		[--paced] [--placed] [--follow] [--together N] [--tunings off|random] [--mutate NAME] [--json] [--keep]
//
// Its phases, which --only names, separated by commas:
//
//	seeds      random faults: silos are killed, the leader of the log too, stopped and started, paused for a
//	           moment, for longer than a lease, and for as long in the middle of a turn, cut off, delayed;
//	           all lose power at once, with what was not synced; a byte of what one has stored is changed;
//	           one comes back with an older copy of its directory; the disk of one stalls; a zone is lost
//	kill       how soon the grains of a killed silo answer elsewhere
//	stall      how soon calls succeed again when the disk of a silo has stalled, beside a killed silo
//	zone       how soon calls succeed again when two of six silos are lost with their zone, beside a killed silo
//	drain      what calls notice of a silo that is told to end
//	rolling    what calls notice of a restart of all silos, one after the other
//	join       how soon 100,000 active grains answer where they belong when a fourth silo comes
//	cut        what clients on either side see when one of three silos is cut off, and healed
//	blocks     whether transactions that conflict are strictly serializable
//	power      whether what was answered is there when all silos have lost power at once
//	flip       whether a silo in whose files a byte was changed has the right data, or refuses to serve
//	placement  how evenly keys are dealt out, and how few move, counted in a registry
//
// Each run bootstraps a cluster whose silos reach each other through a proxy, in this process, for each ordered pair, and lets
// callers write and read registers, variables and accounts. Callers reach the silos directly, so that one that is cut off is
// still asked; some clients are processes of their own that reach only some silos.
//
// Then it checks: every call was answered in time, by a result or a typed error; each register's history is linearizable (by
// porcupine); transactions that read lists and append to them are strictly serializable (by package listappend); the journals
// that the silos keep of their turns show that no two activations of a grain were at work at once in a way that counts, and that
// none was heard that had a successor; variables and accounts hold what was answered, once, and sets what transactions did to
// them, in the order in which the transactions have committed; replicas are equal; a turn with code after its transaction lasts
// until that has run.
//
// Seeds of the whole duration have four silos in three zones, unless they are paced; others have three silos.
//
// With --ledgers the cluster has several ledgers, and transactions stay within one or span up to five. All seeds have a
// fourth silo then, so that replicas of ledgers move when one is away.
//
// In seeds, transactions also come in rushes that all pass through one list: see shapes. With --paced further
// transactions go over many lists, at a rate that commits 50,000 in three minutes with a margin, and the other callers
// slow down to leave them the processor. No disk stalls then: that rate cannot be kept up.
//
// Even seeds keep lists, accounts and tallies on the silos that lead their ledgers, as //grain:place ledger does, unless they are
// paced. With --placed all seeds do. Further transactions then read the hottest list before they append to it, and collide, so that
// they run serially. Registers stay spread, and so do all grains in the other phases.
//
// With --tunings the commit path runs without all that exists for speed, or with extreme values that each seed draws. Only
// the checkers decide then. Random ones also let slots move by load. Like --mutate, the flag requires the build tag faults.
//
// A safety check can be switched off with --mutate, to see that found. Then a scenario that needs the check is
// played, with it and without, in place of all phases that are not named by --only:
//
//	lease      turns begin, go on and reply without a lease
//	epoch      calls of a grain that has a successor are let in
//	ownership  a silo runs calls of grains that it does not own
//	wait       a silo is removed before its lease must have run out
//	reads      what a transaction has only read, in the turn that it began in, is not validated
//	outcome    a transaction that is asked about is called aborted, and may commit after that
//	versions   a transaction that reads a state in two versions validates the first, and changes the second
//	order      what a transaction does to a variable observes a replica, and not the transactions that were committed before
//	turn       a turn is given up when its transaction is submitted, whatever the method and the atomic block do
//
// It ends with a table of bars, which it writes to integration/results/chaos.json too, or with --ledgers to
// chaos-ledgers.json. It exits 0 when it
// could run, even if a bar is missed, and says so plainly; 1 when it could not; 2 for flags that it does
// not know. A run that shows a violation, or in which a takeover took too long or a fault could not be made,
// leaves its histories, journals and logs behind, and says where.
//
// It needs Linux: the proxies listen on addresses of 127.0.0.0/8. Power cuts need root too, for an ext4 file system
// on a loop device, on which all silos keep their data; without it they are skipped, and the report says so.
//
// # How the code fits together
//
// execute (main.go) runs this program in one of three roles: the parent, a silo (serve.go), or a client (ask.go). In the
// parent, run.perform (run.go) starts a cluster, plays a script, checks, and stops the cluster. The script of a seed is
// run.disturb (disturb.go), which injects the faults that plan.go draws. experiment.go lists the other phases, and
// mutate.go the scenarios of --mutate. Callers (load.go) record each call in the history (history.go). The checkers are
// in check.go, linear.go, serial.go, conserve.go and early.go.
//
// # Terms
//
//   - run: one cluster, from its start to its checks. In child.go and package register it is one start of a silo's process.
//   - seed: a run whose faults and load are drawn from one random seed.
//   - experiment: a phase other than seeds. It has a fixed script.
//   - bar: a line of the report with a required value. A figure is a line without one. The functions named sum… add both.
//   - history: all operations of the clients, with their times and outcomes.
//   - journal: the file in which a silo records the turns of its registers. It is not a grains.Journal. The journal of an account
//     is the set of its transfers.
//   - fabric: the proxies between the processes. They can hold back, delay and break traffic.
//   - place: the number of a process in the fabric. In the loads over lists it is an index: each place has one current list,
//     which a new one replaces when it is full.
//   - bootstrap silos: the three silos that start the cluster.
//   - bystander: a register that is only touched, to find out which silo serves it.
//   - touch, relay: plain turns of a register, outside of any transaction. A relay calls a second register.
//   - takeover: the time until the grains of a lost silo answer elsewhere. Recovery lasts until writes succeed too.
//   - goodput: successful calls a second. The quiet is the time before the first fault, and the calm follows a series of faults.
//   - walk: a transaction that reads lists and appends to them. A mark is one that also changes a set.
//   - rush: transactions that begin at the same moment and all use one list, the hottest. The beat is the time between two
//     rushes.
//   - tally: a grain that shows whether other turns began before its own had ended. To raise it is to call it.
//   - placed: grains are on the silo that leads their ledger.
//   - lane: serial execution of transactions that collide, as metrics, tunings and the report call it.
package main
