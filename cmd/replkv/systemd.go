package main

import (
	"log/slog"
	"net"
	"os"
)

// notifySystemd reports a state such as READY=1 to systemd, if the unit has Type=notify.
func notifySystemd(log *slog.Logger, state string) {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return
	}
	conn, err := net.Dial("unixgram", socket)
	if err == nil {
		defer conn.Close()
		_, err = conn.Write([]byte(state))
	}
	if err != nil {
		log.Warn("cannot notify systemd", "state", state, "error", err)
	}
}
