// Package listappend checks histories of transactions that read lists and append to them: is there an order in
// which they could have run one after the other, that agrees with what each process did first and with real time?
//
// Every element is appended once, so that a list which somebody has read tells who wrote each of its versions and
// in which order. From that follow dependencies, and a cycle of them is an anomaly. The method is that of Elle
// (Kingsbury and Alvaro, Elle: Inferring Isolation Anomalies from Experimental Observations, VLDB 2020), the
// classes are those of Adya (Weak Consistency, 1999).
//
// A transaction comes before another one because
//
//	ww        the other appended right after it
//	wr        the other read what it had appended last
//	rw        it read a list without what the other appended next
//	process   the same process began the other when it had returned
//	realtime  the other began when it had returned
//
// Check takes time and memory in proportion to the history and to the lists that were read.
// It finds the order of each list and the dependencies in versions.go, builds the graph in graph.go, and searches it in
// cycles.go. A process is one client that runs its transactions one after the other. A group is a strongly connected
// component of the graph.
package listappend
