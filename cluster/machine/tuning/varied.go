//go:build faults

package tuning

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

var current atomic.Pointer[Values]

func init() {
	if err := Set(os.Getenv(Variable)); err != nil {
		panic(fmt.Errorf("%s: %w", Variable, err))
	}
}

// Get returns the values of this process. The caller must not change them.
func Get() *Values { return current.Load() }

// Set changes the values of this process, even while it is running. It starts from the defaults, and applies each word of settings:
//
//	off        turns off all optimizations
//	random=7   gives each field its default or an extreme, chosen by that seed
//	MaxHeld=3  sets one field
func Set(settings string) error {
	values := defaults
	for word := range strings.FieldsSeq(settings) {
		if err := apply(reflect.ValueOf(&values).Elem(), word); err != nil {
			return fmt.Errorf("tuning %q: %w", word, err)
		}
	}

	current.Store(&values)
	return nil
}

// apply applies one word of the settings. For "random", each field draws one of its extremes, or the index after them, which
// leaves the field as it is.
func apply(values reflect.Value, word string) (err error) {
	name, text, _ := strings.Cut(word, "=")
	if field := values.FieldByName(name); field.IsValid() {
		return parse(field, text)
	}

	seed, seedErr := strconv.ParseUint(text, 10, 64)
	if word != "off" && (name != "random" || seedErr != nil) {
		return fmt.Errorf("use off, random=SEED, or FIELD=VALUE for a field of %v", values.Type())
	}

	random := rand.New(rand.NewPCG(seed, 0))
	for fieldInfo, field := range values.Fields() {
		// A bool has no tag, and its only extreme is 0, which is false.
		extremes := strings.Fields(cmp.Or(fieldInfo.Tag.Get("try"), "0"))
		if word == "off" && extremes[0] == "0" {
			field.SetZero()
		} else if i := random.IntN(len(extremes) + 1); word != "off" && i < len(extremes) {
			err = cmp.Or(err, parse(field, extremes[i]))
		}
	}

	return err
}

func parse(field reflect.Value, text string) (err error) {
	if d, ok := field.Addr().Interface().(*time.Duration); ok {
		*d, err = time.ParseDuration(text)
	} else {
		_, err = fmt.Sscanln(text, field.Addr().Interface())
	}

	return err
}
