// Command bench measures Martinelli beside what others reach, side by side in one run, and ends with a table of bars.
//
//	go run ./integration/bench [NAME] [--only PARTS] [--short] [--json]
//
// With --help it lists the names, or the parts of one. README.md has the bars and the methods. This package has the benchmarks of
// calls and of transactions. The others are in packages under internal.
//
// Without a name it has four parts. The competitors take turns in several rounds, so that whatever else happens
// on the machine happens to all of them. Every figure is the median of the rounds, and every ratio the median of the
// rounds' ratios:
//
//	local       a typed grain call beside a mutex-guarded method, protoactor-go's RequestFuture and its
//	            cluster.Request, in one process
//	remote      the same and unary gRPC between two processes over loopback TCP, 100 bytes each way
//	purchase    a transaction over two grains and a variable on three silo processes that fsync
//	contention  transactions conflict with each other, and it looks for periods in which none commits
//
// It exits 0 when it could measure, even if a bar is missed, and says so plainly; 1 when it could not; 2
// for flags that it does not know. The bars are written to a JSON file in integration/results too.
//
// # Terms
//
//   - A bar is a measured figure with the limit that it must meet. A part is one measurement of a benchmark, which --only can
//     choose. See package report.
//   - A rival is one of the things that are compared. A turn is the time in which one rival is measured, and a round gives each
//     rival one turn. See measure.go.
//   - A role is what this program does when it is started again as a child process: a silo, or another server. See package child.
//   - A store is a cluster of silo processes that runs the application of package shop, with a client. See purchase.go.
//   - A purchase is one transaction that takes an item from the stock, debits a wallet and adds an order. The books are all
//     wallets, stock and orders; conserve.go checks that they agree.
//   - A load is one way to keep a system busy, and a trade has the figures of one turn of a load. See txn.go and trade.go.
//   - A peer is another system that does the same work: PostgreSQL, etcd or DBOS. The program in the directory peers runs it.
//   - A tuning is a field of tuning.Values. Only a build with the tag faults can change one.
//   - "With the ledger" means that grains are placed as by //grain:place ledger. "Spread" means that they stay on all silos,
//     because silo.Config.FixedPlacement is set. Only bench defaults and the benchmarks of sagas let placement follow
//     transactions.
package main
