// Package esimtest models a modem with an IoT SAFE card, on a Linux pseudo-terminal. Its traits come from other
// projects' clients and bug reports, and not from hardware that we have tried. It shares no code with package esim.
package esimtest
