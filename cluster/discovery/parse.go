package discovery

import (
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"
)

// Parse reads a source from text. The package comment lists the forms. It does not contact the source. Errors:
// *[FormError].
func Parse(text string) (Source, error) {
	text = strings.TrimSpace(text)
	if text == "" {
		return nil, &FormError{text, "it is empty: name at least one host:port, or a source of them: " + sourceSyntax}
	}

	list, err := parseStatic(text)
	if err == nil { // try a list first, because a host may have the same name as a scheme
		return list, nil
	}

	scheme, rest, _ := strings.Cut(text, ":")
	switch scheme {
	case "dns":
		host, port, err := splitAddress(rest)
		if err != nil {
			return nil, &FormError{text, err.Error() + "; the form is dns:name:port"}
		}
		return DNS{Name: host, Port: port}, nil
	case "dns+srv":
		if !isServiceName(rest) {
			return nil, &FormError{text, "the form is dns+srv:_service._tcp.name"}
		}
		return SRV{Name: rest}, nil
	case "file":
		if host, ok := strings.CutPrefix(rest, "//"); ok && !strings.HasPrefix(host, "/") || rest == "" {
			return nil, &FormError{text, "the form is file:/path/on/this/machine"}
		}
		return File{Path: filepath.Clean(rest)}, nil
	case "nats", "tls":
		return parseNATS(scheme, text)
	}

	if strings.Contains(text, "@") { // there may be a password in it
		return nil, &FormError{redact(text), "no source has this form; it is host:port,host:port or " + sourceSyntax}
	}

	return nil, &FormError{text, err.Error() + "; it is host:port,host:port or " + sourceSyntax}
}

const sourceSyntax = "dns:name:port, dns+srv:_service._tcp.name, file:/path, nats://host:port/name"

func parseStatic(text string) (list Static, err error) {
	for addr := range strings.SplitSeq(text, ",") {
		addr = strings.TrimSpace(addr)
		if addr == "" {
			continue
		}
		if _, _, err := splitAddress(addr); err != nil {
			return nil, err
		}

		list = append(list, addr)
	}

	if len(list) > maxSeeds {
		return nil, fmt.Errorf("%d addresses are more than %d", len(list), maxSeeds)
	}
	if len(list) == 0 {
		return nil, fmt.Errorf("there is no address in it")
	}

	return list, nil
}

// maxAddress is the maximum length of an address. It fits a name of 253 bytes, a colon and a port.
const maxAddress = 260

// splitAddress splits host:port, where the host is a name or an IP address and the port is a number. It validates every address
// from a file, a name server or a message before that address is used.
func splitAddress(addr string) (host string, port uint16, err error) {
	if len(addr) > maxAddress {
		return "", 0, fmt.Errorf("an address of %d bytes is too long", len(addr))
	}

	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, fmt.Errorf("%q is not host:port", addr)
	}

	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil || n == 0 {
		return "", 0, fmt.Errorf("the port of %q is not a number from 1 to 65535", addr)
	}
	if _, err := netip.ParseAddr(host); err != nil && !isName(host) {
		return "", 0, fmt.Errorf("the host of %q is neither a name nor an IP address", addr)
	}

	return host, uint16(n), nil
}

// isName reports whether s may be the name of a host: letters, digits, dots, hyphens and underscores.
func isName(s string) bool {
	isInvalid := func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune(".-_", r))
	}
	return s != "" && !strings.ContainsFunc(s, isInvalid)
}

// isServiceName reports whether s has the form _service._protocol.name.
func isServiceName(s string) bool {
	labels := strings.SplitN(s, ".", 3)
	return isName(s) && len(s) <= 253 && len(labels) == 3 && labels[2] != "" &&
		len(labels[0]) > 1 && labels[0][0] == '_' && len(labels[1]) > 1 && labels[1][0] == '_'
}
