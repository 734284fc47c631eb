// Package address spells and compares the addresses of silos, and says where their logs are reached.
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

// One address can be written in many ways, and silos that found a cluster compare what they were given. So addresses
// are taken in their shortest form, in small letters; and a silo that its list names in another way than Listen does,
// by localhost in place of 127.0.0.1, goes by the list.

// Canonical is the one way to write a host:port. What is none stays as it is.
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

// lookupTime bounds how long a name is looked up for a comparison.
const lookupTime = time.Second

// sameEnd says whether two addresses surely are one port of this machine's loopback interface, and whether they may be
// one port of whatever machine.
func sameEnd(a, b string) (loopback, perhaps bool) {
	hostA, portA, errA := net.SplitHostPort(a)
	hostB, portB, errB := net.SplitHostPort(b)
	if errA != nil || errB != nil || portA != portB {
		return false, false
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupTime)
	defer cancel()
	ipsA, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", hostA)
	ipsB, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", hostB)
	for _, ip := range ipsA {
		if slices.Contains(ipsB, ip) {
			far := func(ip netip.Addr) bool { return !ip.IsLoopback() }
			return !slices.ContainsFunc(ipsA, far) && !slices.ContainsFunc(ipsB, far), true
		}
	}
	return false, false
}

// Spelled returns own as a list has it. Other is set where the list may have it in a way that cannot be relied on: the
// name may be that of several silos, of which one is up.
func Spelled(own string, list []string) (as, other string) {
	if slices.Contains(list, own) {
		return own, ""
	}
	for _, addr := range list {
		switch loopback, perhaps := sameEnd(own, addr); {
		case loopback:
			return addr, ""
		case perhaps:
			other = addr
		}
	}
	return own, other
}

// Family drops the addresses of the other family of IP than own, where a name has given both: each silo would be
// counted twice.
func Family(own string, addrs []string) []string {
	mine, err := netip.ParseAddrPort(own)
	if err != nil {
		return addrs
	}
	return slices.DeleteFunc(slices.Clone(addrs), func(addr string) bool {
		its, err := netip.ParseAddrPort(addr)
		return err == nil && its.Addr().Is4() != mine.Addr().Is4()
	})
}

// OfLog is where the log of the silo at addr is reached: at the next port.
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

// OfSilo is the address of the silo whose log is reached at addr.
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
