package main

import (
	"log/slog"
	"os"

	"github.com/replkv/replkv/internal/rpc/dial"
)

// notifySystemd reports a state such as READY=1 to systemd, if the unit has Type=notify.
func notifySystemd(log *slog.Logger, state string) {
	if err := dial.NotifySystemd(os.Getenv("NOTIFY_SOCKET"), state); err != nil {
		log.Warn("cannot notify systemd", "state", state, "error", err)
	}
}
