package dial

import "testing"

func TestParseReason(t *testing.T) {
	const dial, handshake = "transport: Error while dialing: ", "transport: authentication handshake failed: "
	for cause, want := range map[string]Reason{
		dial + "dial tcp 10.0.0.1:7000: connect: connection refused":                                   {Other, "connection refused"},
		dial + "dial tcp [::1]:7000: i/o timeout":                                                      {Other, "i/o timeout"},
		dial + "dial tcp: lookup b: no such host":                                                      {Other, "lookup b: no such host"},
		handshake + "the server uses a different secret":                                               {OtherSecret, "the server uses a different secret"},
		handshake + "the server uses certificates instead of a secret":                                 {NoSecret, "the server uses certificates instead of a secret"},
		handshake + "tls: failed to verify certificate: x509: certificate signed by unknown authority": {BadCertificate, "certificate signed by unknown authority"},
		handshake + "tls: first record does not look like a TLS handshake":                             {NoTLS, "the server does not use TLS"},
		handshake + "context deadline exceeded":                                                        {NoAnswer, "no response in time"},
		"error reading server preface: remote error: tls: bad certificate":                             {RefusedCertificate, "remote error: tls: bad certificate"},
		"error reading server preface: EOF":                                                            {Closed, "error reading server preface: EOF"},
	} {
		for _, before := range []string{"", "AppendEntries to c: rpc error: code = Unavailable desc = "} {
			text := before + `connection error: desc = "` + cause + `"`
			if got := ParseReason(text); got != want {
				t.Errorf("%s: got %v, want %v", text, got, want)
			}
		}
	}
	for text, want := range map[string]Reason{
		"": {},
		"rpc error: code = Unimplemented desc = unknown service replkv.v1.Cluster": {UnknownService, "unknown service replkv.v1.Cluster"},
		`no member "x"`: {Other, `no member "x"`},
	} {
		if got := ParseReason(text); got != want {
			t.Errorf("%s: got %v, want %v", text, got, want)
		}
	}
}
