package roundtrip

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"

	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file tests the JSON form of values, which package transcode derives from the generated schema (wire.Schema). codecTester
// calls testJSON for each valid encoding, and testMalformedJSON for malformed ones. If Package.Detour is set, each JSON value also
// passes through another process, which decodes and encodes it with generated code of its own language.

// typeUse is where a type occurs: in the Args, the Result or the Element of a method.
type typeUse struct{ kind, method, part string }

func (p typeUse) typeIn(t *transcode.Table) *transcode.Type {
	m := t.Kind(p.kind).Method(p.method)
	if p.part == "Args" {
		return m.Args
	}
	return m.Result
}

// testJSON fails unless an encoding survives a round trip through JSON byte for byte: with the JSON as it was written, with its
// members reordered, and after passing through the external program of Package.Detour, if there is one.
func (c *codecTester) testJSON(encoded []byte) {
	text, err := c.json.ToJSON(nil, encoded)
	if err != nil || !json.Valid(text) {
		c.fail("%x converts to the JSON %s: %v", encoded, text, err)
	}

	variants := [][]byte{text, c.shuffleJSON(text)}
	if c.pkg.Detour != nil {
		result, err := c.pkg.Detour.roundTrip(c.typeUse, text)
		if err != nil {
			c.fail("%s does not come back from the detour: %v", text, err)
		}
		variants = append(variants, result)
	}

	for _, variant := range variants {
		result, err := c.json.FromJSON([]byte("before"), variant, transcode.Options{})
		if err != nil || string(result) != "before"+string(encoded) {
			c.fail("%x converts to the JSON\n%s, and\n%s is encoded as %x: %v", encoded, text, variant, result[len("before"):], err)
		}
	}
}

// shuffleJSON returns the same JSON value with white space, and with the members of its objects in a random order.
func (c *codecTester) shuffleJSON(text []byte) []byte {
	var parts [][]byte
	var err error
	switch text[0] {
	case '{':
		err = transcode.Members(text, func(name string, value []byte) error {
			parts = append(parts, fmt.Appendf(transcode.AppendText(nil, name), " :\t%s", c.shuffleJSON(value)))
			return nil
		})
		c.r.Shuffle(len(parts), func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
	case '[':
		err = transcode.Elements(text, func(value []byte) error {
			parts = append(parts, c.shuffleJSON(value))
			return nil
		})
	default:
		return text
	}

	if err != nil {
		c.fail("%s cannot be parsed: %v", text, err)
	}

	return fmt.Appendf(nil, "%c %s %c", text[0], bytes.Join(parts, []byte(" ,\r\n")), text[len(text)-1])
}

// testMalformedJSON fails if arbitrary bytes are accepted and produce invalid JSON.
func (c *codecTester) testMalformedJSON(b []byte) {
	if text, err := c.json.ToJSON(nil, b); err == nil && !json.Valid(text) {
		c.fail("%x converts to the invalid JSON %s", b, text)
	}
}

// Detour is an external program in another language, through which values make a round trip. It reads lines of [kind, method,
// part, value], and writes each value back.
type Detour struct {
	// Passed counts the values that have come back.
	Passed int

	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

// StartDetour starts the program. Close ends it.
func StartDetour(name string, args ...string) (*Detour, error) {
	cmd := exec.Command(name, args...)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}

	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}

	return &Detour{cmd: cmd, in: in, out: bufio.NewReader(out)}, cmd.Start()
}

// Close closes the program's input, and waits for it to exit.
func (d *Detour) Close() error { return errors.Join(d.in.Close(), d.cmd.Wait()) }

func (d *Detour) roundTrip(use typeUse, value []byte) ([]byte, error) {
	if _, err := fmt.Fprintf(d.in, "[%q,%q,%q,%s]\n", use.kind, use.method, use.part, value); err != nil {
		return nil, err
	}
	d.Passed++
	return d.out.ReadBytes('\n')
}
