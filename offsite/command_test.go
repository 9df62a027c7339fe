package offsite

import (
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
)

func TestCommandOfAProfile(t *testing.T) {
	self, err := os.Executable()
	if err != nil || strings.ContainsAny(self, " #;") {
		t.Skipf("the test's program is %q: %v", self, err)
	}
	for line, want := range map[string][]string{
		``:                  nil,
		`# keys`:            nil,
		"keys\u00a0prod\tx": {"keys", "prod", "x"},

		`"/opt/my tools/keys" a "b c" ""`:      {"/opt/my tools/keys", "a", "b c", ""},
		`"/opt/my tools/keys"`:                 {"/opt/my tools/keys"},
		`"/opt/my tools/keys" # since May`:     {"/opt/my tools/keys"},
		`"C:\Program Files\k.exe" "C:\a b\"`:   {`C:\Program Files\k.exe`, `C:\a b\`},
		`sh -c 'cd "$HOME"; keys' ; a comment`: {"sh", "-c", `cd "$HOME"; keys`},
		`keys --item="key #1" --of='Ann Lee'`:  {"keys", "--item=key #1", "--of=Ann Lee"},
		`keys "Ann's key"`:                     {"keys", "Ann's key"},

		// These mean what strings.Fields makes of the parser's value.
		`keys O'Neil D'Arcy {"a":"b"} "c`:            {"keys", "O'Neil", "D'Arcy", `{"a":"b"}`, `"c`},
		`C:\bin\keys.exe DOMAIN\ann a\ b`:            {`C:\bin\keys.exe`, `DOMAIN\ann`, `a\`, "b"},
		`echo { "a": { "b": "c" } } "d e"`:           {"echo", "{", `"a":`, "{", `"b":`, `"c"`, "}", "}", "d e"},
		`echo [{ "a": [ { "b": "c" } ], "d": "e" }]`: {"echo", "[{", `"a":`, "[", "{", `"b":`, `"c"`, "}", "],", `"d":`, `"e"`, "}]"},
		`keys %(role)s last`:                         {"keys", "prod", "last"},
		`keys --of=%(name)s-x`:                       {"keys", "--of=ann-x"},
		`keys "a;b" # date +%(%F)T`:                  {"keys", "a;b"},
		`keys prod#1`:                                {"keys", "prod"},
		`keys O'Neil ; Ann's 'old one'`:              {"keys", "O'Neil"},
		"`keys prod#1`":                              {"keys", "prod#1"},
		`"` + self + ` --role backup"`:               {self, "--role", "backup"},
		`'` + self + ` x' # a comment`:               {self, "x"},
	} {
		text := []byte("[default]\nrole = prod # Ann's\nname = \"ann\"\ncredential_process = " + line + "\n")
		plain := parseProfile(text, "default")["credential_process"]
		if got := commandOf(processLine(text, "default", plain)); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func TestExpirationOfAProcess(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("it needs cat")
	}
	dir := filepath.Join(t.TempDir(), "my keys")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	printed := filepath.Join(dir, "printed")
	f := &credentialsFile{path: filepath.Join(dir, "credentials")}
	if err := os.WriteFile(f.path, []byte("[default]\ncredential_process = cat \""+printed+"\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_PROFILE", "")
	for expiration, year := range map[string]int{`"2100-01-31T12:00:00+01:00"`: 2100, `null`: 1, `"2100-01-31 12:00"`: 0, `4105080000`: 0} {
		if err := os.WriteFile(printed, []byte(`{"Expiration":`+expiration+`,"AccessKeyId":"id","SecretAccessKey":"s"}`), 0o600); err != nil {
			t.Fatal(err)
		}
		_, from, err := f.read()
		if err != nil {
			t.Fatal(err)
		}
		keys, err := from.issue(t.Context())
		if year == 0 && (err == nil || !strings.Contains(err.Error(), "an Expiration that is not a time")) {
			t.Errorf("%s: the error is %v", expiration, err)
		}
		if year != 0 && (err != nil || keys.AccessKeyID != "id" || keys.Expiration.Year() != year) {
			t.Errorf("%s: the keys expire at %v: %v", expiration, keys.Expiration, err)
		}
	}
}
