package wire

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Three versions of an amount: euros, a text of cents, and cents. The way back to euros loses the cents.
var (
	euros   = IntCodec[int64]()
	toText  = func(euros int64) string { return strconv.FormatInt(100*euros, 10) }
	toCents = func(text string) uint64 {
		n, _ := strconv.ParseUint(text, 10, 64)
		return n
	}
	text       = Migrated(2, euros, StringCodec[string](), toText, func(text string) int64 { return int64(toCents(text) / 100) })
	oneWayText = Migrated(2, euros, StringCodec[string](), toText, nil)
	backToText = func(cents uint64) string { return strconv.FormatUint(cents, 10) }
	cents      = Migrated(3, text, UintCodec[uint64](), toCents, backToText)
)

func decoded[T any](t *testing.T, c Codec[T], b []byte) T {
	t.Helper()
	v, err := c.Decode(b)
	require.NoError(t, err)
	return v
}

func TestEachVersionReadsTheOthers(t *testing.T) {
	t.Parallel()

	first := euros.Append(nil, 5)
	second := text.Append(nil, "550")
	third := cents.Append([]byte("prefix"), 550)[len("prefix"):]
	for version, b := range map[uint32][]byte{1: first, 2: second, 3: third} {
		require.Equal(t, version, VersionOf(b))
		require.EqualValues(t, 5, decoded(t, euros, b))
	}

	require.Equal(t, "500", decoded(t, text, first))
	require.EqualValues(t, 500, decoded(t, cents, first))

	for _, b := range [][]byte{second, third} {
		require.Equal(t, "550", decoded(t, text, b), "the way back has lost nothing")
		require.EqualValues(t, 550, decoded(t, cents, b))
	}

	require.Equal(t, "0", decoded(t, text, nil), "a zero of version 1")
}

// A build of version 1 with an Unknown keeps the layers behind a value that it changes.
func TestALayerDoesNotOutliveAChange(t *testing.T) {
	t.Parallel()

	layers := cents.Append(nil, 550)[len(euros.Append(nil, 5)):]
	changed := append(euros.Append(nil, 7), layers...)
	require.EqualValues(t, 1, VersionOf(changed))
	require.EqualValues(t, 700, decoded(t, cents, changed))
	require.EqualValues(t, 550, decoded(t, cents, append(euros.Append(nil, 5), layers...)), "it was saved unchanged")
}

func TestAVersionThatABuildLacksIsAnError(t *testing.T) {
	t.Parallel()
	_, err := euros.Decode(oneWayText.Append(nil, "550"))
	require.Error(t, err)

	oneWayCents := Migrated(3, text, UintCodec[uint64](), toCents, nil)
	_, err = text.Decode(oneWayCents.Append(nil, 550))
	require.ErrorContains(t, err, "stored in version 3, and this build reads versions up to 2")
	require.EqualValues(t, 550, decoded(t, oneWayCents, oneWayText.Append(nil, "550")))

	since := Since(2, StringCodec[string]())
	_, err = since.Decode(euros.Append(nil, 5))
	require.ErrorContains(t, err, "stored in version 1, and this build reads versions from 2 on")
	require.Equal(t, "550", decoded(t, since, cents.Append(nil, 550)))
}

func TestAMigrationThatPanicsIsAnError(t *testing.T) {
	t.Parallel()
	broken := Migrated(2, euros, StringCodec[string](), func(int64) string { panic("no rate") }, nil)
	_, err := broken.Decode(euros.Append(nil, 5))
	require.ErrorContains(t, err, "from version 1 to 2 panicked: no rate")
}

func TestConvertedValuesAreTheSameInAllZones(t *testing.T) {
	t.Parallel()

	rome := time.FixedZone("Rome", 7200)
	dates := StringCodec[string]()
	times := Codec[time.Time]{Append: PutTime, Decode: TakeTime}
	up := func(date string) time.Time {
		day, _ := time.ParseInLocation(time.DateOnly, date, rome)
		return day
	}

	days := Converted(Migrated(2, dates, times, up, func(day time.Time) string { return day.Format(time.DateOnly) }))
	night := time.Date(2026, 5, 2, 0, 0, 0, 0, rome)
	require.Equal(t, days.Append(nil, night.UTC()), days.Append(nil, night))
	require.Equal(t, night.UTC(), decoded(t, days, dates.Append(nil, "2026-05-02")))
}

func FuzzMigrated(f *testing.F) {
	f.Add(cents.Append(nil, 550))
	f.Add(oneWayText.Append(nil, "550"))

	f.Fuzz(func(t *testing.T, b []byte) {
		if v, err := cents.Decode(b); err == nil {
			require.Equal(t, v, decoded(t, cents, cents.Append(nil, v)))
		}
	})
}
