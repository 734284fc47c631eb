package stream

import (
	"fmt"
	"hash/fnv"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	maxName = 64
	maxID   = 128
	// maxToken is the maximum length of an encoded key: NATS limits the protocol line with a message's subject to 4,096 bytes.
	maxToken = 1024
)

func isPlain(c byte) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '-' || c == '_'
}

// checkName returns a *grains.Invalid if name is not a valid stream name.
func checkName(name string) error {
	reason := ""
	switch {
	case name == "":
		reason = "it is empty"
	case len(name) > maxName:
		reason = fmt.Sprintf("it has more than %d characters", maxName)
	default:
		for i := range len(name) {
			if !isPlain(name[i]) {
				reason = "it has characters other than letters, digits, hyphens and underscores"
			}
		}
	}

	if reason == "" {
		return nil
	}

	return &grains.Invalid{What: "the name of a stream", Value: strconv.Quote(name), Reason: reason, Example: `"sales"`}
}

func checkKey(key string) error {
	if len(key) <= maxToken/3 || len(KeyToken(key)) <= maxToken {
		return nil
	}

	return &grains.Invalid{
		What:    "the key of an event",
		Value:   strconv.Quote(key[:20] + "…"),
		Reason:  fmt.Sprintf("it has more than %d bytes in a subject", maxToken),
		Example: `"ghent"`,
	}
}

func checkID(id string) error {
	if len(id) <= maxID {
		return nil
	}

	return &grains.Invalid{
		What:    "the name of an event",
		Value:   strconv.Quote(id[:20] + "…"),
		Reason:  fmt.Sprintf("it has more than %d bytes", maxID),
		Example: `"order-17"`,
	}
}

// KeyToken encodes a key as a token of a NATS subject: every byte but letters, digits, hyphens and underscores is written as %
// and two upper-case hex digits, and an empty key as a single %.
func KeyToken(key string) string {
	if key == "" {
		return "%"
	}

	var b strings.Builder
	for i := range len(key) {
		if isPlain(key[i]) {
			b.WriteByte(key[i])
		} else {
			fmt.Fprintf(&b, "%%%02X", key[i])
		}
	}

	return b.String()
}

// ParseKeyToken is the inverse of KeyToken. The error is a *grains.Invalid.
func ParseKeyToken(token string) (string, error) {
	if token == "%" {
		return "", nil
	}

	b := make([]byte, 0, len(token))
	for i := 0; i < len(token); i++ {
		c := token[i]
		if c == '%' && i+2 < len(token) {
			n, err := strconv.ParseUint(token[i+1:i+3], 16, 8)
			if err == nil {
				c = byte(n)
				i = i + 2
			}
		}

		b = append(b, c)
	}

	if KeyToken(string(b)) != token {
		return "", &grains.Invalid{
			What:    "the key in a subject",
			Value:   strconv.Quote(token),
			Reason:  "it is not encoded as keys are",
			Example: strconv.Quote(KeyToken("St. Bavo")),
		}
	}

	return string(b), nil
}

// Part returns the partition of a stream that the events of a key are in, from 1 to wire.EventParts. The NATS server
// computes the same partition from the key's token.
func Part(key string) int {
	h := fnv.New32a()
	_, _ = h.Write([]byte(KeyToken(key)))
	return int(h.Sum32()%wire.EventParts) + 1
}
