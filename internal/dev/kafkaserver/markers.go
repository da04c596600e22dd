package kafkaserver

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// MarkerFilter stands between a single node and itself. It drops transaction markers, and reports them as written. The
// logs are then as Kafka 4.3 leaves them if a partition has no leader, but no restart is needed.
type MarkerFilter struct {
	listener net.Listener
	wg       sync.WaitGroup

	mu        sync.Mutex
	drop      map[string]int  // by topic
	elections map[int64]int32 // by producer id
}

// ReplaceCoordinator raises the coordinator epoch in a producer's markers. It returns the epoch until now.
func (f *MarkerFilter) ReplaceCoordinator(producerID int64) int32 {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.elections[producerID]++
	return f.elections[producerID] - 1
}

// Drop drops a topic's markers of the next n transactions that include it.
func (f *MarkerFilter) Drop(topic string, n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.drop[topic] = n
}

// Remaining returns how many of those transactions are still to come.
func (f *MarkerFilter) Remaining(topic string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.drop[topic]
}

func startMarkerFilter(target string) (*MarkerFilter, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("listen for markers: %w", err)
	}
	f := &MarkerFilter{listener: listener, drop: map[string]int{}, elections: map[int64]int32{}}
	f.wg.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			f.wg.Go(func() { f.serve(client, target) })
		}
	})
	return f, nil
}

// close is called after the node has ended, which closes the connections.
func (f *MarkerFilter) close() error {
	defer f.wg.Wait()
	return f.listener.Close()
}

// serve closes the connection after any error. The node then connects again.
func (f *MarkerFilter) serve(client net.Conn, target string) {
	defer client.Close()
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer server.Close()
	for {
		frame, err := readFrame(client)
		if err == nil {
			frame, err = f.answer(server, frame)
		}
		if err != nil || writeFrame(client, frame) != nil {
			return
		}
	}
}

func (f *MarkerFilter) answer(server net.Conn, frame []byte) ([]byte, error) {
	if kmsg.Key(binary.BigEndian.Uint16(frame)) != kmsg.WriteTxnMarkers {
		return exchange(server, frame)
	}
	req := &kmsg.WriteTxnMarkersRequest{Version: int16(binary.BigEndian.Uint16(frame[2:]))}
	header := 10 + int(binary.BigEndian.Uint16(frame[8:])) + 1 // up to the client id, and no tags
	if err := req.ReadFrom(frame[header:]); err != nil {
		return nil, err
	}
	dropped := f.remove(req)
	frame, err := exchange(server, req.AppendTo(slices.Clone(frame[:header])))
	if err != nil {
		return nil, err
	}
	const responseHeader = 5 // the correlation id, and no tags
	resp := &kmsg.WriteTxnMarkersResponse{Version: req.Version}
	if err := resp.ReadFrom(frame[responseHeader:]); err != nil {
		return nil, err
	}
	for _, m := range resp.Markers {
		dropped[m.ProducerID] = append(dropped[m.ProducerID], m.Topics...)
	}
	resp.Markers = nil
	for id, topics := range dropped {
		resp.Markers = append(resp.Markers, kmsg.WriteTxnMarkersResponseMarker{ProducerID: id, Topics: topics})
	}
	return resp.AppendTo(slices.Clone(frame[:responseHeader])), nil
}

// remove takes the markers to drop out of a request, and returns their answers by producer id. It also applies
// ReplaceCoordinator.
func (f *MarkerFilter) remove(req *kmsg.WriteTxnMarkersRequest) map[int64][]kmsg.WriteTxnMarkersResponseMarkerTopic {
	f.mu.Lock()
	defer f.mu.Unlock()
	answers := map[int64][]kmsg.WriteTxnMarkersResponseMarkerTopic{}
	var kept []kmsg.WriteTxnMarkersRequestMarker
	for _, m := range req.Markers {
		m.CoordinatorEpoch += f.elections[m.ProducerID]
		m.Topics = slices.DeleteFunc(m.Topics, func(t kmsg.WriteTxnMarkersRequestMarkerTopic) bool {
			if f.drop[t.Topic] == 0 {
				return false
			}
			f.drop[t.Topic]--
			a := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				a.Partitions = append(a.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: p})
			}
			answers[m.ProducerID] = append(answers[m.ProducerID], a)
			return true
		})
		if len(m.Topics) > 0 {
			kept = append(kept, m)
		}
	}
	req.Markers = kept
	return answers
}

func exchange(server net.Conn, frame []byte) ([]byte, error) {
	if err := writeFrame(server, frame); err != nil {
		return nil, err
	}
	return readFrame(server)
}

// readFrame reads a request or an answer, without its size.
func readFrame(r io.Reader) ([]byte, error) {
	var size uint32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(r, frame)
	return frame, err
}

func writeFrame(w io.Writer, frame []byte) error {
	_, err := w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
	return err
}
