// Package experiment measures the over-delivery of package adcounter.
//
// Phones follow a logical clock. In each tick, the phones that are due and online connect and hand in their impressions,
// the cluster withdraws what has reached its number, and those phones follow, refill and disconnect. Then every phone shows
// one page. The clock waits for the cluster, so the counts depend on the setting alone, and not on the speed of the machine.
//
// A run ([Run]) measures one [Setting], and a [Sweep] is many runs. A campaign is the experiment's own count for one
// advertisement. A user is a simulated phone, and its radio is a connection that can be switched off or lose a reply.
package experiment
