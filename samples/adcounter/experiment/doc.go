// Package experiment measures the over-delivery of package adcounter.
//
// Phones follow a logical clock. In each tick, the phones that are due and online connect and push their impressions. The cluster
// withdraws the advertisements that have reached their ordered number, and those phones receive the withdrawals, refill their
// allowances and disconnect. Then every phone shows one page. The clock waits for the cluster, so the counts depend only on the
// setting, and not on the speed of the machine.
//
// A run ([Run]) measures one [Setting], and a [Sweep] is many runs. A campaign is the experiment's own count for one
// advertisement. A user is a simulated phone, and its radio is a connection that can be switched off or lose a reply.
package experiment
