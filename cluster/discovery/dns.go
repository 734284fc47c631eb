package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// Resolver is the part of a [net.Resolver] that looks up names.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
}

// defaultResolveInterval is how often Watch repeats a DNS lookup by default.
const defaultResolveInterval = 5 * time.Second

// DNS yields every IPv4 and IPv6 address of a name, all with the same port.
type DNS struct {
	Name string
	Port uint16
	// Every is how often [DNS.Watch] repeats the lookup. Default 5 seconds.
	Every time.Duration
	// Resolver performs the lookups. Default net.DefaultResolver.
	Resolver Resolver
}

// Seeds looks up the A and AAAA records.
func (d DNS) Seeds(ctx context.Context) ([]string, error) {
	ips, err := resolver(d.Resolver).LookupNetIP(ctx, "ip", d.Name)
	if err != nil {
		return nil, lookupError(d, d.Name, err)
	}

	var seeds []string
	for _, ip := range ips[:min(len(ips), maxSeeds)] {
		seeds = append(seeds, netip.AddrPortFrom(ip.Unmap(), d.Port).String())
	}

	if len(seeds) == 0 {
		return nil, noRecordsError(d, d.Name, "A or AAAA")
	}

	return sortUnique(seeds), nil
}

// Watch repeats the lookup every d.Every.
func (d DNS) Watch(ctx context.Context) iter.Seq2[[]string, error] {
	return poll(ctx, cmp.Or(max(d.Every, 0), defaultResolveInterval), d)
}

func (d DNS) String() string {
	return "dns:" + net.JoinHostPort(d.Name, strconv.Itoa(int(d.Port)))
}

// SRV yields the host and port of every SRV record of a name. It does not resolve the hosts: the caller does that when it
// connects. It ignores priorities and weights, because all silos are equally good seeds.
type SRV struct {
	// Name is the name of the records: _service._protocol.name.
	Name string
	// Every is how often [SRV.Watch] repeats the lookup. Default 5 seconds.
	Every time.Duration
	// Resolver performs the lookups. Default net.DefaultResolver.
	Resolver Resolver
}

// Seeds looks up the SRV records. It leaves out records without an address: those that are malformed, and those that
// say that there is no such service.
func (s SRV) Seeds(ctx context.Context) ([]string, error) {
	_, records, err := resolver(s.Resolver).LookupSRV(ctx, "", "", s.Name)
	if err != nil && len(records) == 0 { // if there are records, err only reports other records that were malformed
		return nil, lookupError(s, s.Name, err)
	}

	var seeds []string
	for _, r := range records {
		if r == nil || len(seeds) == maxSeeds {
			continue
		}

		addr := net.JoinHostPort(strings.TrimSuffix(r.Target, "."), strconv.Itoa(int(r.Port)))
		if _, _, err := splitAddress(addr); err == nil {
			seeds = append(seeds, addr)
		}
	}

	if len(seeds) == 0 {
		return nil, noRecordsError(s, s.Name, "SRV")
	}

	return sortUnique(seeds), nil
}

// Watch repeats the lookup every s.Every.
func (s SRV) Watch(ctx context.Context) iter.Seq2[[]string, error] {
	return poll(ctx, cmp.Or(max(s.Every, 0), defaultResolveInterval), s)
}

func (s SRV) String() string { return "dns+srv:" + s.Name }

func resolver(r Resolver) Resolver {
	if r == nil {
		return net.DefaultResolver
	}
	return r
}

func noRecordsError(source fmt.Stringer, name, kind string) error {
	return &SourceError{
		source.String(),
		ErrNone,
		fmt.Sprintf("%s has no usable %s record: add one for each silo, or wait until they are ready", name, kind),
	}
}

// lookupError wraps a failed lookup. It distinguishes a name without records from a name server that does not answer.
func lookupError(source fmt.Stringer, name string, err error) error {
	var d *net.DNSError
	if errors.As(err, &d) && d.IsNotFound {
		return &SourceError{
			source.String(),
			fmt.Errorf("%w (%w)", ErrNone, err),
			fmt.Sprintf("check the spelling of %s, add its records, or wait until a silo is ready", name),
		}
	}

	return &SourceError{source.String(), err, "check that this machine reaches its name servers"}
}
