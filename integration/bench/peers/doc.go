// Command peers runs the purchase of `bench txn-peers` on PostgreSQL or on etcd, and the sagas of `bench sagas` on DBOS. It is a
// module of its own, so that nobody who uses Martinelli gets their clients.
//
//	peers postgres|quorum|etcd|dbos DIR
//	peers standby DIR PORT RELAYED
//
// It starts the system in DIR and prints its version. Then it answers each line of its input, a turn as JSON, with a result.
//
// A turn is a span in which some clients buy as fast as they can. A purchase takes an item from the stock, debits a wallet
// and adds an order, in one transaction. After each turn the program checks that wallets, items and orders each show all
// acknowledged purchases.
package main
