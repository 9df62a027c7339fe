package dial

import (
	"net"
	"time"
)

const notifyTimeout = 5 * time.Second

// NotifySystemd reports a state such as READY=1 to systemd. socket is the value of NOTIFY_SOCKET,
// which is empty unless the unit has Type=notify.
func NotifySystemd(socket, state string) error {
	if socket == "" {
		return nil
	}
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(notifyTimeout))
	_, err = conn.Write([]byte(state))
	return err
}
