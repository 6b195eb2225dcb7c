// The streams group. It has one stateless task for each member, and 10 members in each process. The members send their
// heartbeats at the broker's interval, evenly spread. The measurement starts when each task is active and nothing changes.

package main

import (
	"fmt"
	"log"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	tasksPerSubtopology = 100
	membersPerProcess   = 10
	// Fits the listen backlog.
	concurrentJoins = 20
	// The default of group.streams.heartbeat.interval.ms.
	heartbeatInterval = 5 * time.Second
)

type streamsGroup struct {
	topology kmsg.StreamsGroupHeartbeatRequestTopology
	start    time.Time
	// `changed` is the time of the last new epoch or assignment, since the start.
	heartbeats, activeTasks, changed atomic.Int64
}

type streamsMember struct {
	*connection
	group   *streamsGroup
	request kmsg.StreamsGroupHeartbeatRequest
	tasks   int64
}

func (g *streamsGroup) join(index int) *streamsMember {
	process, none := fmt.Sprint("process-", index/membersPerProcess), []kmsg.TaskIDs{}
	member := &streamsMember{connection: connect(), group: g, request: kmsg.StreamsGroupHeartbeatRequest{
		Group: *topic, MemberID: fmt.Sprint("member-", index), ProcessID: &process, RebalanceTimeoutMillis: 300_000,
		Topology: &g.topology, ActiveTasks: none, StandbyTasks: none, WarmupTasks: none}}
	member.heartbeat()
	return member
}

// Sends a heartbeat. A new assignment is confirmed immediately with another one, as in Kafka Streams.
func (m *streamsMember) heartbeat() {
	for {
		response := m.call(&m.request).(*kmsg.StreamsGroupHeartbeatResponse)
		if mustRetry(response.ErrorCode) {
			continue
		}
		m.group.heartbeats.Add(1)
		if response.MemberEpoch != m.request.MemberEpoch || response.ActiveTasks != nil {
			m.group.changed.Store(int64(time.Since(m.group.start)))
		}
		m.request = kmsg.StreamsGroupHeartbeatRequest{Group: m.request.Group, MemberID: m.request.MemberID,
			MemberEpoch: response.MemberEpoch, EndpointInformationEpoch: response.EndpointInformationEpoch,
			RebalanceTimeoutMillis: -1, ActiveTasks: response.ActiveTasks, StandbyTasks: response.StandbyTasks,
			WarmupTasks: response.WarmupTasks}
		if response.ActiveTasks == nil {
			return
		}
		tasks := int64(0)
		for _, subtopology := range response.ActiveTasks {
			tasks += int64(len(subtopology.Partitions))
		}
		m.group.activeTasks.Add(tasks - m.tasks)
		m.tasks = tasks
	}
}

// Joins all members. They send heartbeats until the program ends.
func (g *streamsGroup) startMembers() {
	slots := make(chan struct{}, concurrentJoins)
	for index := range *members {
		slots <- struct{}{}
		go func() {
			member := g.join(index)
			<-slots
			phase := heartbeatInterval * time.Duration(index) / time.Duration(*members)
			for {
				time.Sleep(heartbeatInterval - (time.Since(g.start)+phase)%heartbeatInterval)
				member.heartbeat()
			}
		}()
	}
}

func (g *streamsGroup) isStable() bool {
	quiet := time.Since(g.start) - time.Duration(g.changed.Load())
	return quiet > heartbeatInterval*3/2 && g.activeTasks.Load() == int64(*members)
}

func runStreams(client *kgo.Client) {
	if *members%tasksPerSubtopology != 0 {
		log.Fatalf("-members must be a multiple of %d", tasksPerSubtopology)
	}
	createTopic(client, tasksPerSubtopology)
	group := streamsGroup{start: time.Now()}
	for id := range *members / tasksPerSubtopology {
		group.topology.Subtopologies = append(group.topology.Subtopologies,
			kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{SubtopologyID: fmt.Sprint(id), SourceTopics: []string{*topic}})
	}
	group.startMembers()
	for !group.isStable() {
		time.Sleep(retryWait)
	}
	stableAfter := group.changed.Load()
	var used usage
	used.measure(func() int64 {
		before := group.heartbeats.Load()
		time.Sleep(*duration)
		return group.heartbeats.Load() - before
	})
	if group.changed.Load() != stableAfter {
		log.Fatal("the assignment changed during the measurement")
	}
	fmt.Printf("| %s | %d | %.0f | %.0f | %.1f | %.1f |\n", *name, *members, time.Duration(stableAfter).Seconds(),
		used.count/used.elapsed.Seconds(), used.brokerCPU.Seconds()*1e6/used.count, used.clientCPU.Seconds()*1e6/used.count)
}
