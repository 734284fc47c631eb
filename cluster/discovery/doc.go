// Package discovery finds seeds: addresses of silos, through which a client or a new silo reaches the cluster. One
// seed that answers is enough, whichever silo was started first. So a source may lag behind, and may name silos that
// are gone.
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
// dns+srv:_silo._tcp.silos.default.svc.cluster.local. The SRV records also contain the port, and name each pod of a
// stateful set by a name that stays when its address changes.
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
// A connection to NATS that has closed for good is opened again.
//
// The package checks only that addresses are well formed. Whoever can write to a source can send clients and silos
// to any address.
package discovery
