package transcode

import (
	"bytes"
	"encoding/base64"
	"math"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file converts numbers, bytes and times, in both directions. A number is passed as its "bits": the uint64 of its protobuf
// field, which is zigzag for a signed integer and IEEE 754 for a float. Integers are never rounded: they are parsed digit by
// digit, and written as strings from 2^53 on, where JavaScript would round them.

// decimal is a JSON number, split into its parts.
type decimal struct {
	negative        bool
	whole, fraction []byte
	exponent        int
}

func cutDigits(b []byte) (digits, rest []byte) {
	n := 0
	for n < len(b) && isDigit(b[n]) {
		n++
	}
	return b[:n], b[n:]
}

func parseDecimal(b []byte) (d decimal, ok bool) {
	b, d.negative = bytes.CutPrefix(b, []byte("-"))
	d.whole, b = cutDigits(b)
	if len(d.whole) == 0 || len(d.whole) > 1 && d.whole[0] == '0' {
		return d, false
	}

	if len(b) > 0 && b[0] == '.' {
		d.fraction, b = cutDigits(b[1:])
		if len(d.fraction) == 0 {
			return d, false
		}
	}

	if len(b) == 0 {
		return d, true
	}

	exponent, err := strconv.ParseInt(string(b[1:]), 10, 16)
	d.exponent = int(exponent)
	return d, err == nil && (b[0] == 'e' || b[0] == 'E')
}

// magnitude returns the absolute value, if that is an integer of at most 64 bits. It never rounds.
func (d decimal) magnitude() (n uint64, ok bool) {
	places := len(d.whole) + d.exponent // the digits that remain before the decimal point
	for _, digits := range [][]byte{d.whole, d.fraction} {
		for _, c := range digits {
			switch digit := uint64(c - '0'); {
			case places > 0 && n <= (math.MaxUint64-digit)/10:
				n = n*10 + digit
				places = places - 1
			case places > 0 || digit != 0: // too large, or a nonzero digit after the decimal point
				return 0, false
			}
		}
	}

	for ; places > 0 && n != 0; places-- {
		if n > math.MaxUint64/10 {
			return 0, false
		}
		n *= 10
	}

	return n, true
}

// number reads a boolean, an integer or a float, and returns its bits.
func (s *scanner) number(t *Type) (uint64, *Error) {
	if t.Class == Bool {
		switch {
		case s.literal("true"):
			return 1, nil
		case s.literal("false"):
			return 0, nil
		}

		return 0, s.expected("true or false")
	}

	text, err := s.numberOrString("a number")
	switch {
	case err != nil:
		return 0, err
	case t.Class == Float:
		return s.float(t, text)
	}

	return s.integer(t, text)
}

// Range returns the least and the greatest value of an integer type.
func (t *Type) Range() (least int64, greatest uint64) {
	if t.Class == Uint {
		return 0, math.MaxUint64 >> (64 - t.Len)
	}
	return -1 << (t.Len - 1), 1<<(t.Len-1) - 1
}

func (s *scanner) integer(t *Type, text []byte) (uint64, *Error) {
	d, isNumber := parseDecimal(text)
	n, isInteger := d.magnitude()
	least, greatest := t.Range()
	fits := n <= greatest
	if d.negative {
		fits = n <= -uint64(least)
		n = -n
	}

	switch {
	case !isNumber || !isInteger || !fits:
		return 0, s.fail(strconv.Quote(truncateInput(text)) + " is not an integer from " + strconv.FormatInt(least,
			10) + " to " + strconv.FormatUint(greatest, 10))
	case t.Class == Int:
		return protowire.EncodeZigZag(int64(n)), nil
	}

	return n, nil
}

func (s *scanner) float(t *Type, text []byte) (uint64, *Error) {
	_, isNumber := parseDecimal(text)
	isNonFinite := string(text) == "NaN" || string(text) == "Infinity" || string(text) == "-Infinity"
	f, err := strconv.ParseFloat(string(text), t.Len)
	switch {
	case err != nil || !isNumber && !isNonFinite:
		return 0, s.fail(strconv.Quote(truncateInput(text)) + " is not a number that a " + t.Name + " can hold")
	case t.Len == 32:
		return uint64(math.Float32bits(float32(f))), nil
	}

	return math.Float64bits(f), nil
}

// appendBits appends the encoding of a number.
func appendBits(dst []byte, t *Type, bits uint64) []byte {
	switch t.wireType() {
	case protowire.Fixed32Type:
		return protowire.AppendFixed32(dst, uint32(bits))
	case protowire.Fixed64Type:
		return protowire.AppendFixed64(dst, bits)
	}

	return protowire.AppendVarint(dst, bits)
}

// consumeBits is the inverse of appendBits. The size is negative if b does not begin with a number.
func consumeBits(b []byte, t *Type) (bits uint64, size int) {
	switch t.wireType() {
	case protowire.Fixed32Type:
		bits, size := protowire.ConsumeFixed32(b)
		return uint64(bits), size
	case protowire.Fixed64Type:
		return protowire.ConsumeFixed64(b)
	}

	return protowire.ConsumeVarint(b)
}

// appendNumber appends the JSON of a number.
func appendNumber(dst []byte, t *Type, bits uint64) []byte {
	switch {
	case t.Class == Bool:
		return strconv.AppendBool(dst, bits != 0)
	case t.Class == Int:
		return AppendInteger(dst, protowire.DecodeZigZag(bits))
	case t.Class == Uint:
		return appendInteger(dst, "", bits)
	case t.Len == 32:
		return appendFloat(dst, float64(math.Float32frombits(uint32(bits))), 32)
	}

	return appendFloat(dst, math.Float64frombits(bits), 64)
}

func appendInteger(dst []byte, sign string, magnitude uint64) []byte {
	if magnitude < 1<<53 {
		return strconv.AppendUint(append(dst, sign...), magnitude, 10)
	}
	return append(strconv.AppendUint(append(append(dst, '"'), sign...), magnitude, 10), '"')
}

func appendFloat(dst []byte, f float64, bits int) []byte {
	switch size := math.Abs(f); {
	case math.IsNaN(f):
		return append(dst, `"NaN"`...)
	case math.IsInf(f, 1):
		return append(dst, `"Infinity"`...)
	case math.IsInf(f, -1):
		return append(dst, `"-Infinity"`...)
	case size >= 1e21 || 0 < size && size < 1e-6:
		return strconv.AppendFloat(dst, f, 'e', -1, bits)
	}

	return strconv.AppendFloat(dst, f, 'f', -1, bits)
}

// blob reads base64 in either alphabet, with or without padding.
func (s *scanner) blob() ([]byte, *Error) {
	text, err := s.text("a string in base64")
	if err != nil {
		return nil, err
	}

	alphabet := base64.RawStdEncoding
	if bytes.ContainsAny(text, "-_") {
		alphabet = base64.RawURLEncoding
	}

	b, decodeErr := alphabet.AppendDecode(nil, bytes.TrimRight(text, "=\r\n"))
	if decodeErr != nil {
		return nil, s.fail("the string is not base64")
	}

	return b, nil
}

func appendBlob(dst, b []byte) []byte {
	return append(base64.StdEncoding.AppendEncode(append(dst, '"'), b), '"')
}

// The calendar repeats after 400 years. Package time parses only years of four digits, so other years are shifted by whole
// cycles.
const cycleYears, cycleSeconds = 400, 146097 * 24 * 60 * 60

func (s *scanner) timestamp() (time.Time, *Error) {
	const what = `a time with an offset, such as "2026-03-01T12:00:00Z"`
	text, err := s.text(what)
	if err != nil {
		return time.Time{}, err
	}

	t, ok := parseTime(text)
	if !ok {
		return t, s.fail("expected " + what + ", found " + strconv.Quote(truncateInput(text)))
	}

	return t, nil
}

func parseTime(b []byte) (_ time.Time, ok bool) {
	text := string(b)
	cycles := int64(0)
	if len(b) > 0 && (b[0] == '+' || b[0] == '-') {
		digits, rest := cutDigits(b[1:])
		year, err := strconv.ParseInt(text[:1+len(digits)], 10, 40)
		if err != nil {
			return time.Time{}, false
		}

		cycles = (year - 2000) / cycleYears
		text = strconv.FormatInt(year-cycles*cycleYears, 10) + string(rest)
	}

	text = strings.ToUpper(strings.Replace(text, " ", "T", 1))
	for _, layout := range []string{
		time.RFC3339,
		"2006-01-02T15:04:05Z0700",
		"2006-01-02T15:04:05Z07",
		"2006-01-02T15:04Z07:00",
		"2006-01-02T15:04:05Z07:00:00",
	} {
		if t, err := time.ParseInLocation(layout, text, time.UTC); err == nil {
			seconds := t.Unix() + cycles*cycleSeconds
			// The sum has overflowed if its sign does not match that of a year so far from 2000.
			overflows := cycles > 1 && seconds < 0 || cycles < -1 && seconds > 0
			return time.Unix(seconds, int64(t.Nanosecond())), !overflows
		}
	}

	return time.Time{}, false
}

// appendTime writes RFC 3339. A year that RFC 3339 cannot represent has a sign and at least six digits, as in JavaScript.
func appendTime(dst []byte, t time.Time) []byte {
	shifted := time.Unix(t.Unix()%cycleSeconds, int64(t.Nanosecond())).UTC()
	year := int64(shifted.Year()) + t.Unix()/cycleSeconds*cycleYears
	dst = append(dst, '"')
	switch {
	case year < 0:
		dst = append(dst, '-')
		year = -year
	case year > 9999:
		dst = append(dst, '+')
	default:
		return append(t.UTC().AppendFormat(dst, time.RFC3339Nano), '"')
	}

	for limit := int64(100_000); year < limit; limit /= 10 {
		dst = append(dst, '0')
	}

	return append(shifted.AppendFormat(strconv.AppendInt(dst, year, 10), strings.TrimPrefix(time.RFC3339Nano, "2006")), '"')
}
