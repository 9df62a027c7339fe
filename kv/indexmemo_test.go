package kv_test

import (
	"encoding/json"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// decodeCounter is a Codec that counts the records that it decodes.
type decodeCounter struct{ decoded int }

func (*decodeCounter) Marshal(v any) ([]byte, error) { return json.Marshal(v) }

func (c *decodeCounter) Unmarshal(data []byte, v any) error {
	c.decoded++
	return json.Unmarshal(data, v)
}

func numberedTags(first, n int) (tags []string) {
	for i := range n {
		tags = append(tags, fmt.Sprint("tag", first+i))
	}
	return tags
}

func TestChecksDecodeEachRecordFewTimes(t *testing.T) {
	for name, c := range map[string]struct{ records, indexes, values int }{
		"many values":  {3, 1, 600},
		"many records": {300, 1, 20},
		"many indexes": {5, 40, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := replkvtest.Open(t)
				codec := new(decodeCounter)
				table := users(db)
				table.Codec = codec
				for _, name := range numberedTags(0, c.indexes) {
					table.Indexes = append(table.Indexes, kv.Index[user]{Name: name, Values: byTag.Values})
				}
				for i := range c.records {
					put(t, table, teamKey(i), user{Tags: numberedTags(0, c.values)})
				}
				for call, check := range map[string]func(){
					"Verify":  func() { wantProblems(t, table) },
					"Rebuild": func() { must(t, table.Rebuild(t.Context())) },
				} {
					codec.decoded = 0
					reads := db.Metrics().Reads
					check()
					if codec.decoded > 4*c.records {
						t.Errorf("%s has decoded %d records %d times", call, c.records, codec.decoded)
					}
					rows := c.records * c.indexes * c.values
					if n := int(db.Metrics().Reads - reads); n > 4*rows {
						t.Errorf("%s took %d reads for %d rows", call, n, rows)
					}
				}
			})
		})
	}
}

func TestRebuildRemovesTheRowsOfManyLostValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		table := users(db, byTag)
		put(t, table, "ann", user{Tags: numberedTags(0, 600)})
		put(t, kv.Table[user]{Store: db, Prefix: table.Prefix}, "ann", user{Tags: numberedTags(0, 300)})
		must(t, yields(300, table.Verify(t.Context())))
		must(t, table.Rebuild(t.Context()))
		if n, err := table.Count(t.Context(), "tag", kv.All()); n != 300 {
			t.Errorf("the index has %d rows, want 300: %v", n, err)
		}
	})
}

func TestCheckAcceptsAValueThatIsNewerThanItsMemo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		table := users(db, byEmail, byTag)
		put(t, table, "ann", user{Email: "ann@", Tags: numberedTags(0, 20)})
		put(t, table, "bob", user{Email: "bob@"})
		must(t, errOnly(db.Set(t.Context(), "users/bob", []byte("{}"))))
		problems := 0
		for _, err := range table.Verify(t.Context()) { // reports bob after it has read ann
			must(t, err)
			problems++
			put(t, table, "ann", user{Email: "ann@", Tags: numberedTags(10, 20)})
		}
		if problems != 1 {
			t.Errorf("Verify has reported %d problems, want 1", problems)
		}
	})
}
