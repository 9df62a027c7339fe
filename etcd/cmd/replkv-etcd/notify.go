package main

import (
	"net"
	"time"
)

// notifyReady tells systemd that a service of Type=notify has started. socket is the value of NOTIFY_SOCKET.
func notifyReady(socket string) error {
	if socket == "" {
		return nil
	}
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(stopTime))
	_, err = conn.Write([]byte("READY=1"))
	return err
}
