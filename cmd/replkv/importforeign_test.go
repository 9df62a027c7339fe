package main

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"golang.org/x/text/encoding/unicode"
)

const (
	consulExport = "[\n\t{\n\t\t\"key\": \"a/\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"\"\n\t},\n\t{\n\t\t\"key\": \"a/é\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"aGk=\"\n\t}\n]\n"
	etcdHeader   = `{"header":{"cluster_id":14841639068965178418,"member_id":10276657743932975437,"revision":3,"raft_term":2}`
	etcdExport   = etcdHeader + `,"kvs":[{"key":"Yg==","create_revision":2,"mod_revision":2,"version":1,"value":"AP8="},` +
		`{"key":"/w==","create_revision":3,"mod_revision":3,"version":1}],"count":2}` + "\n"
)

func TestForeignFormats(t *testing.T) {
	for _, c := range []struct {
		format            importFormat
		text, want, notes string // notes include the error
	}{
		{formatConsul, consulExport, "a/= a/é=hi ", ""},
		{formatConsul, "[]\n" + `{"key":"a","value":"aGk="}`, "a=hi ", ""},
		{formatConsul, `[{"LockIndex":0,"Key":"a","Flags":0,"Value":null}]`, "a= ", ""},
		{formatConsul, `[{"key":"a","flags":18446744073709551615,"value":""}]`, "a= ", `flags of the key "a"`},
		{formatConsul, `[{"key":"a","value":"","ttl":5}]`, "a= ", `ignoring the field "ttl"`},
		{formatConsul, `[{"key":"a","value":""},{"key":"a","value":"","namespace":"n"}]`, "a= ", "entry 2: key a is from another namespace"},
		{formatConsul, `[{"key":"a","value":"hi!"}]`, "", "entry 1: key a: its value is not base64"},
		{formatConsul, `[{"key":"a","value":1234}]`, "", "not a JSON string"},
		{formatConsul, `[{"key":"a"},{"key":"b/","flags":0}]`, "a= b/= ", ""},
		{formatConsul, `[{"key":"a","vaule":"aGk="}]`, "", `no value, but the unknown field "vaule"`},
		{formatConsul, `[{"key":"a","value":"aGk=","Value":""}]{"key":"b","value":"aGk=","Value":""}`, "a=hi b= ", ""},
		{formatConsul, "[" + consulExport + ",[]," + consulExport + "]", "a/= a/é=hi a/= a/é=hi ", ""},
		{formatConsul, "[" + consulExport, "a/= a/é=hi ", "entry 3: the input ends too early"},
		{formatConsul, "[" + consulExport + consulExport + "]", "a/= a/é=hi ", "entry 3: it is not JSON"},
		{formatConsul, consulExport + "]", "a/= a/é=hi ", "entry 3: it is not JSON"},
		{formatConsul, "[" + etcdExport + "]", "", "give --format etcd"},
		{formatEtcd, "[" + etcdExport + "," + etcdHeader + "}," + etcdExport + "]", "b=\x00\xff \xff= b=\x00\xff \xff= ", ""},
		{formatEtcd, `[{"kvs":[{"key":"YQ==","value":"aGk="}],"more":true}]`, "a=hi ", "--limit"},
		{formatEtcd, "[" + consulExport + "]", "", "give --format consul"},
		{formatConsul, `["a"]`, "", "not a JSON object"},
		{formatConsul, `{"key":"a","value":"text","revision":2}`, "", "give --format replkv"},
		{formatConsul, etcdExport, "", "give --format etcd"},
		{formatEtcd, etcdExport + etcdHeader + "}", "b=\x00\xff \xff= ", ""},
		{formatEtcd, `{"kvs":[{"key":"YQ==","value":"aGk=","lease":7587869470816745477}]}`, "a=hi ", "will not expire"},
		{formatEtcd, `{"kvs":[{"key":"YQ==","value":"aGk="}],"more":true}`, "a=hi ", "--limit"},
		{formatEtcd, `{"kvs":[{"key":"YQ=="}]}`, "a= ", "--keys-only"},
		{formatEtcd, etcdHeader + `,"count":2}`, "", "--count-only"},
		{formatEtcd, etcdHeader + `,"members":[]}`, "", "no key"},
		{formatEtcd, "key\nvalue\n", "", "-w json"},
		{formatEtcd, consulExport, "", "give --format consul"},
	} {
		wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(c.text)
		for _, text := range []string{c.text, wide, "\uFEFF" + strings.ReplaceAll(c.text, "\n", "\r\n")} {
			var got, notes strings.Builder
			for r, err := range readForeign(iotest.OneByteReader(strings.NewReader(text)), c.format, &notes) {
				if err == nil {
					fmt.Fprintf(&got, "%s=%s ", r.key, r.value)
					continue
				}
				notes.WriteString(err.Error())
				if code, _ := explain(err); code != exitUsage {
					t.Errorf("%q: exit code %d for %v", text, code, err)
				}
			}
			if got.String() != c.want || !strings.Contains(notes.String(), c.notes) || (c.notes == "" && notes.Len() > 0) {
				t.Errorf("%q: got %q and %q, want %q and %q", text, &got, &notes, c.want, c.notes)
			}
		}
	}
}

func TestForeignExportIsCutOff(t *testing.T) {
	for format, text := range map[importFormat]string{formatConsul: consulExport, formatEtcd: etcdExport} {
		for n := range len(text) - 1 {
			var last error
			for _, err := range readForeign(strings.NewReader(text[:n]), format, io.Discard) {
				last = err
			}
			if last == nil {
				t.Errorf("%q is accepted", text[:n])
			}
		}
	}
}

func TestImportFormat(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	s.endpoints = s.serve("--id a --dir data --addr 127.0.0.1:0").addr
	s.write("consul.json", consulExport)
	s.write("etcd.json", etcdExport)
	s.write("indented.json", strings.ReplaceAll(etcdExport, "{", "{\n  "))
	s.write("own.json", `{"key":"k","value":"plain text","flags":1}`)
	for _, out := range []string{
		s.run(0, "import consul.json", "--format consul"),
		s.run(exitUsage, "import etcd.json", "--format etcd"),
		s.run(exitUsage, "import indented.json", "--format etcd"),
	} {
		if strings.Count(out, "in base64") != 1 {
			t.Errorf("want one hint in %q", out)
		}
	}
	if out := s.run(0, "import own.json"); strings.Contains(out, "base64") {
		t.Errorf("a hint for plain text: %s", out)
	}
	s.run(0, "get a/é", "aGk=")
	s.run(0, "import consul.json --format consul", "2 keys written")
	s.run(0, "get a/é", "hi")
	s.run(0, "import indented.json --format etcd", "2 keys written")
	s.run(0, "get b", "\x00\xff")
	s.run(exitUsage, "import etcd.json --format csv", "consul and etcd")
}
