//go:build unix

package supervisor

import (
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// A terminal sends the signals of Ctrl-C, Ctrl-\ and Ctrl-Z to its foreground process
// group, and Go does not reveal whether a signal came from there or from kill.
//
// Under a shell, the job stays in our group, so that job control and pipelines work. In
// the foreground, SIGINT and SIGQUIT are then assumed to have reached it already.
//
// As the session leader, for example in a container with a terminal, we make the job's
// group the foreground instead. Every signal that we get must then be forwarded,
// including a container's stop signal SIGINT or SIGQUIT.

func openTerminal() (*os.File, error) {
	return os.OpenFile("/dev/tty", os.O_RDONLY|syscall.O_NOCTTY, 0)
}

// sharesTerminal reports whether we have a controlling terminal whose session another
// process leads.
func sharesTerminal() bool {
	terminal, err := openTerminal()
	if err != nil {
		return false
	}
	_ = terminal.Close()
	session, _ := unix.Getsid(0)
	return session != os.Getpid()
}

func isKeyboardSignal(s os.Signal) bool { return s == syscall.SIGINT || s == syscall.SIGQUIT }

// inForeground reports whether signals from the keyboard reach our process group.
func inForeground() bool {
	terminal, err := openTerminal()
	if err != nil {
		return false
	}
	defer terminal.Close()
	foreground, err := unix.IoctlGetInt(int(terminal.Fd()), unix.TIOCGPGRP)
	group, _ := syscall.Getpgid(0)
	return err == nil && foreground == group
}

// reclaimTerminal makes the session leader the foreground again, so that Ctrl-C can stop
// the processes that outlive the command.
func reclaimTerminal() {
	// A background process must ignore SIGTTOU to do this. Forwarding the others would
	// suspend processes that no shell continues.
	signal.Ignore(syscall.SIGTTOU, syscall.SIGTTIN, syscall.SIGTSTP)
	if terminal, err := openTerminal(); err == nil {
		defer terminal.Close()
		_ = unix.IoctlSetPointerInt(int(terminal.Fd()), unix.TIOCSPGRP, os.Getpid())
	}
}
