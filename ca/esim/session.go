package esim

import (
	"errors"
	"fmt"
	"io"
	"slices"
)

// A transport carries commands to a card.
type transport interface {
	// Transmit sends a command APDU (ISO/IEC 7816-4) and returns the response, which ends with the status word.
	Transmit(command []byte) ([]byte, error)
	io.Closer
}

// A session is a logical channel on which the applet is selected. The basic channel is not free for that, because it
// belongs to the modem's own session with the USIM.
type session struct {
	transmit func(command []byte) ([]byte, error)
	close    func() error // closes the channel, but not the transport

	appletClass   byte // the class byte of the applet's commands
	responseClass byte // the class byte of GET RESPONSE
}

// openSession selects the applet on a new channel. Some modems pass commands only to a channel that they have opened
// themselves, and others cannot open one, so it tries both ways.
func openSession(t transport, aid []byte) (*session, error) {
	s, offered, err := openOwnChannel(t, aid)
	m, isModem := t.(*modem)
	if !isModem || !refused(err) {
		return s, err
	}
	s, secondErr := openModemChannel(m, aid, offered)
	if secondErr != nil {
		return nil, fmt.Errorf("%w; then %w", err, secondErr)
	}
	return s, nil
}

// openOwnChannel opens a channel with MANAGE CHANNEL, and selects the applet on it. Even after a failure, it returns
// the number of the channel that the card has offered, or 0 if there was none.
func openOwnChannel(t transport, aid []byte) (*session, byte, error) {
	basic := &session{transmit: t.Transmit}
	response, err := basic.exchange([]byte{0, insManageChannel, channelOpen, 0, 1})
	if err != nil {
		return nil, 0, fmt.Errorf("opening a logical channel: %w", err)
	}
	if len(response) != 1 || response[0] < 1 || response[0] > maxChannel {
		return nil, 0, fmt.Errorf("opening a logical channel: %w", errMalformed)
	}
	channel := response[0]
	s := &session{transmit: t.Transmit, responseClass: class(channel)}
	s.close = func() error { return closeChannel(t, channel) }
	if _, err := s.exchange(command(class(channel), insSelect, selectByName, 0, aid)); err != nil {
		_ = s.close() // The first error is the cause.
		return nil, channel, fmt.Errorf("selecting the IoT SAFE applet %X: %w", aid, err)
	}
	if err := s.findClass(channel); err != nil {
		_ = s.close()
		return nil, channel, err
	}
	return s, channel, nil
}

// closeChannel closes a channel with MANAGE CHANNEL.
func closeChannel(t transport, channel byte) error {
	basic := &session{transmit: t.Transmit}
	_, err := basic.exchange([]byte{0, insManageChannel, channelClose, channel, 0})
	return err
}

// findClass finds the class byte that reaches the applet on one of the channels. Some applets take the proprietary
// class, and others the interindustry class. The trial command ends a signing session, which a killed process may have
// left open.
func (s *session) findClass(channels ...byte) error {
	var err error
	for _, channel := range channels {
		s.responseClass = class(channel)
		for _, kind := range []byte{classProprietary, 0} {
			s.appletClass = kind | class(channel)
			_, err = s.applet(insSignInit, sessionClose, signingSession)
			if wrongClass(err) || errors.Is(err, errModemRefused) {
				continue
			}
			if refused(err) {
				return nil // The applet has understood the command, and has no session to end.
			}
			return err
		}
	}
	return fmt.Errorf("the applet takes neither class byte: %w", err)
}

// refused reports whether the card or the modem has answered with an error, so that it can take another command.
func refused(err error) bool {
	_, byCard := errors.AsType[status](err)
	return byCard || errors.Is(err, errModemRefused)
}

// wrongClass reports whether a card has refused a command as it does when the class byte is not the expected one.
func wrongClass(err error) bool {
	return errors.Is(err, statusClass) || errors.Is(err, statusInstruction) || errors.Is(err, statusChannel)
}

// applet sends a command to the applet.
func (s *session) applet(ins, p1, p2 byte, data ...[]byte) ([]byte, error) {
	return s.exchange(command(s.appletClass, ins, p1, p2, slices.Concat(data...)))
}

// exchange sends a command, collects a response that comes in parts, and checks its status.
func (s *session) exchange(apdu []byte) ([]byte, error) {
	const maxParts = 8
	var data []byte
	triedBothClasses := false
	for range maxParts {
		response, err := s.transmit(apdu)
		if err != nil {
			return nil, err
		}
		if len(response) < 2 {
			return nil, errMalformed
		}
		end := len(response) - 2
		data = append(data, response[:end]...)
		sw1 := response[end]
		sw2 := response[end+1]
		result := status(sw1)<<8 | status(sw2)
		switch {
		case result == statusOK, result == statusUpdated:
			return data, nil
		case sw1 == 0x91: // This is a success with a toolkit command pending (ETSI TS 102 221).
			return data, nil
		case sw1 == 0x61, sw1 == 0x9f: // More data is waiting. 9F is the older form (3GPP TS 51.011).
			apdu = []byte{s.responseClass, insGetResponse, 0, 0, sw2}
		case sw1 == 0x6c: // The card names the length to ask for.
			apdu = expecting(apdu, sw2)
		case apdu[1] == insGetResponse && wrongClass(result) && !triedBothClasses:
			triedBothClasses = true
			s.responseClass ^= classProprietary
			apdu = []byte{s.responseClass, insGetResponse, 0, 0, apdu[4]}
		default:
			return nil, result
		}
	}
	return nil, errMalformed
}

// repeatable runs a step that changes nothing on the card. If the step has failed while the session learnt the class
// of GET RESPONSE, it runs once more, because a card may discard its response after the wrong class.
func (s *session) repeatable(step func() ([]byte, error)) ([]byte, error) {
	before := s.responseClass
	response, err := step()
	if refused(err) && s.responseClass != before {
		return step()
	}
	return response, err
}
