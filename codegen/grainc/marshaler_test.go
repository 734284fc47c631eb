package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

const centsType = `
type Cents struct { n int64 }
func (Cents) MarshalBinary() ([]byte, error) { return nil, nil }
func (*Cents) UnmarshalBinary([]byte) error { return nil }
`

// withMarshalers returns the bank with a field for each pair of methods.
func withMarshalers(t *testing.T) *evolution {
	e := evolve(t)
	e.change(`"errors"`, `"errors"; "math/big"`, "Units int64", "Units int64\nFee Cents\nParts []big.Int")
	e.src += centsType

	return e
}

func TestTheLockFileKeepsATypeThatEncodesItself(t *testing.T) {
	t.Parallel()
	e := withMarshalers(t)
	require.Contains(t, e.ok(), "\t3 Fee binary:Cents\n\t4 Parts []text:math/big.Int\n")

	for _, change := range [][]string{{"big.Int", "big.Rat"}, {"Binary", "Text"}, {"{ n int64 }", "{ N int64 }"}, {"Cents", "Pennies"}} {
		changed := *e
		changed.change(change...)
		require.Contains(t, changed.refused(), "field Amount.", change)
	}

	e.change("Cents", "Pennies", "type Pennies", "//grain:was Cents\ntype Pennies")
	require.Contains(t, e.ok(), "\t3 Fee binary:Pennies\n")
}

func TestOtherLanguagesSeeStringsAndBytes(t *testing.T) {
	t.Parallel()
	e := withMarshalers(t)
	e.ok()

	code, _, errs := command(t, e.dir, "-ts", "api.ts", "-openapi", "api.json", "-proto", "api.proto")
	require.Zero(t, code, errs)

	require.Contains(t, read(t, e.dir, "api.ts"), "  fee: Uint8Array;\n  parts: string[];\n")
	require.Regexp(t, `(?s)"items": {[^}]*The text of a BigInt[^}]*"type": "string"`, read(t, e.dir, "api.json"))
	require.Contains(t, read(t, e.dir, "api.proto"), "  bytes fee = 3; // an encoded value, in Go bank.Cents\n  repeated string parts = 4;\n")
}
