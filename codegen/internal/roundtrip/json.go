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

// This file tests the JSON form of values, which package transcode makes from the generated schema table. codecTester calls
// inJSON for each valid encoding, and hostileInJSON for damaged ones. With a Detour, each JSON value also passes through
// another process, which decodes and encodes it with generated code of its own language.

// typeUse is where a type occurs: in the Args, the Result or the Element of a method.
type typeUse struct{ kind, method, part string }

func (p typeUse) typeIn(t *transcode.Table) *transcode.Type {
	m := t.Kind(p.kind).Method(p.method)
	if p.part == "Args" {
		return m.Args
	}
	return m.Result
}

// inJSON fails unless an encoding comes back from JSON byte for byte: as it was written, with its members in another order, and
// after the detour.
func (c *codecTester) inJSON(encoded []byte) {
	text, err := c.json.ToJSON(nil, encoded)
	if err != nil || !json.Valid(text) {
		c.fail("%x is in JSON %s: %v", encoded, text, err)
	}

	forms := [][]byte{text, c.shuffled(text)}
	if c.p.Detour != nil {
		back, err := c.p.Detour.pass(c.typeUse, text)
		if err != nil {
			c.fail("%s does not come back from the detour: %v", text, err)
		}
		forms = append(forms, back)
	}

	for _, form := range forms {
		back, err := c.json.FromJSON([]byte("before"), form, transcode.Options{})
		if err != nil || string(back) != "before"+string(encoded) {
			c.fail("%x is in JSON\n%s, and\n%s is encoded as %x: %v", encoded, text, form, back[len("before"):], err)
		}
	}
}

// shuffled returns the same JSON value with white space, and with the members of its objects in a random order.
func (c *codecTester) shuffled(text []byte) []byte {
	var parts [][]byte
	var err error
	switch text[0] {
	case '{':
		err = transcode.Members(text, func(name string, value []byte) error {
			parts = append(parts, fmt.Appendf(transcode.AppendText(nil, name), " :\t%s", c.shuffled(value)))
			return nil
		})
		c.r.Shuffle(len(parts), func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
	case '[':
		err = transcode.Elements(text, func(value []byte) error {
			parts = append(parts, c.shuffled(value))
			return nil
		})
	default:
		return text
	}

	if err != nil {
		c.fail("%s cannot be taken apart: %v", text, err)
	}

	return fmt.Appendf(nil, "%c %s %c", text[0], bytes.Join(parts, []byte(" ,\r\n")), text[len(text)-1])
}

// hostileInJSON fails if arbitrary bytes are accepted and give invalid JSON.
func (c *codecTester) hostileInJSON(b []byte) {
	if text, err := c.json.ToJSON(nil, b); err == nil && !json.Valid(text) {
		c.fail("%x is in JSON %s", b, text)
	}
}

// Detour is a program in another language. It reads lines of [kind, method, part, value], and writes each value back.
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

// Close waits for the program's end.
func (d *Detour) Close() error { return errors.Join(d.in.Close(), d.cmd.Wait()) }

func (d *Detour) pass(at typeUse, value []byte) ([]byte, error) {
	if _, err := fmt.Fprintf(d.in, "[%q,%q,%q,%s]\n", at.kind, at.method, at.part, value); err != nil {
		return nil, err
	}
	d.Passed++
	return d.out.ReadBytes('\n')
}
