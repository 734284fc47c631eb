// Package address normalizes and compares the addresses of silos, and derives the addresses of their Raft logs.
package address

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// One address can be written in many ways, and silos that bootstrap a cluster compare the lists that they were given. So
// addresses are compared in their shortest form, in lower case. If the list names a silo differently from its Listen, such as
// localhost for 127.0.0.1, the silo adopts the list's spelling.

// Canonical returns the canonical form of a host:port. Any other text stays as it is.
func Canonical(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}

	if n, err := strconv.ParseUint(port, 10, 16); err == nil {
		port = strconv.FormatUint(n, 10)
	}

	host = strings.TrimSuffix(strings.ToLower(host), ".")
	if ip, err := netip.ParseAddr(host); err == nil {
		host = ip.Unmap().String()
	}

	return net.JoinHostPort(host, port)
}

// AllCanonical is Canonical for each address.
func AllCanonical(addrs []string) []string {
	out := make([]string, len(addrs))
	for i, addr := range addrs {
		out[i] = Canonical(addr)
	}
	return out
}

// lookupTimeout limits the DNS lookups for one comparison.
const lookupTimeout = time.Second

// sameEndpoint resolves two addresses. sameLoopback reports whether they are certainly the same port of this machine's loopback
// interface. maybeSame reports whether they may be the same port of any machine.
func sameEndpoint(a, b string) (sameLoopback, maybeSame bool) {
	hostA, portA, errA := net.SplitHostPort(a)
	hostB, portB, errB := net.SplitHostPort(b)
	if errA != nil || errB != nil || portA != portB {
		return false, false
	}

	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()

	ipsA, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", hostA)
	ipsB, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", hostB)
	for _, ip := range ipsA {
		if slices.Contains(ipsB, ip) {
			isRemote := func(ip netip.Addr) bool { return !ip.IsLoopback() }
			return !slices.ContainsFunc(ipsA, isRemote) && !slices.ContainsFunc(ipsB, isRemote), true
		}
	}

	return false, false
}

// Spelled returns the silo's address own as the list spells it, or unchanged if the list has no certain match. candidate is an
// address of the list that may also refer to own, but cannot be relied on: its name may stand for several silos, of which only
// one is up.
func Spelled(own string, list []string) (spelling, candidate string) {
	if slices.Contains(list, own) {
		return own, ""
	}

	for _, addr := range list {
		switch sameLoopback, maybeSame := sameEndpoint(own, addr); {
		case sameLoopback:
			return addr, ""
		case maybeSame:
			candidate = addr
		}
	}

	return own, candidate
}

// Family keeps the addresses of own's IP version, 4 or 6, and all that are not IP addresses. A name may resolve to both
// versions, and each silo would then be counted twice.
func Family(own string, addrs []string) []string {
	ownAddr, err := netip.ParseAddrPort(own)
	if err != nil {
		return addrs
	}

	return slices.DeleteFunc(slices.Clone(addrs), func(addr string) bool {
		parsed, err := netip.ParseAddrPort(addr)
		return err == nil && parsed.Addr().Is4() != ownAddr.Addr().Is4()
	})
}

// OfLog returns the address of the Raft log of the silo at addr: the next port.
func OfLog(addr string) (string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", err
	}

	n, err := strconv.Atoi(port)
	if err != nil || n < 1 || n > 65534 {
		return "", fmt.Errorf("port %q of %s: a number from 1 to 65534 is needed, and the port after it must be free too", port, addr)
	}

	return net.JoinHostPort(host, strconv.Itoa(n+1)), nil
}

// OfSilo returns the address of the silo whose Raft log is at addr.
func OfSilo(addr string) (string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", err
	}

	n, err := strconv.Atoi(port)
	if err != nil {
		return "", fmt.Errorf("port %q of %s: %w", port, addr, err)
	}

	return net.JoinHostPort(host, strconv.Itoa(n-1)), nil
}
