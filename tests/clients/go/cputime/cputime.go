// Package cputime reads the CPU time of processes for the benchmarks.
package cputime

import (
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"
)

// The unit of CPU times in /proc.
const clockTick = 10 * time.Millisecond

// Of returns the user and system time of a process.
func Of(pid int) (total time.Duration) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		log.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(stat), ") ")
	for _, field := range strings.Fields(rest)[11:13] {
		ticks, err := strconv.Atoi(field)
		if err != nil {
			log.Fatal(err)
		}
		total += time.Duration(ticks) * clockTick
	}
	return total
}
