// Package discovery provides service discovery. It finds seeds: the addresses of silos through which a client or a new
// silo reaches the cluster. One reachable seed is enough, regardless of which silo was started first. A source may
// therefore be out of date, and may list silos that no longer exist.
//
// [Parse] reads a source from one line of text:
//
//	10.0.0.1:7000,10.0.0.2:7000          a list                                         [Static]
//	dns:silos.example.com:7000           every A and AAAA record of a name              [DNS]
//	dns+srv:_silo._tcp.example.com       every SRV record of a name                     [SRV]
//	file:/etc/wine/silos                 a file of addresses, # for comments            [File]
//	nats://10.0.0.9:4222/wine            silos that announce themselves over NATS       [NATS]
//
// A Kubernetes headless service has both kinds of DNS records. Use dns:silos.default.svc.cluster.local:7000 or
// dns+srv:_silo._tcp.silos.default.svc.cluster.local. The SRV records also contain the port, and give each pod of a
// StatefulSet a name that stays the same when its address changes.
//
// Seeds returns the seeds once, and Watch follows their changes:
//
//	source, err := discovery.Parse("dns:silos.example.com:7000")
//	seeds, err := source.Seeds(ctx)
//	for seeds, err := range source.Watch(ctx) { … }
//
// A silo, or whatever starts it, can announce its address in a file or over NATS:
//
//	withdraw, err := discovery.NATS{Servers: []string{"nats://10.0.0.9:4222"}, Name: "wine"}.Announce(ctx, s.Addr())
//	defer withdraw(ctx)
//
// If a connection to NATS closes permanently, the package reconnects.
//
// The package checks only that addresses are well formed. Anyone who can write to a source can send clients and silos
// to any address.
package discovery
