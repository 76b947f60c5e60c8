package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sort"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const mib = 1 << 20

type figures map[string]float64

// samples are latencies from several goroutines.
type samples struct {
	lock sync.Mutex
	all  []time.Duration
}

func (s *samples) add(latency time.Duration) {
	s.lock.Lock()
	defer s.lock.Unlock()
	s.all = append(s.all, latency)
}

// take gives the median and the 99th percentile in milliseconds, and forgets the samples.
func (s *samples) take() (p50, p99 float64) {
	s.lock.Lock()
	all := s.all
	s.all = nil
	s.lock.Unlock()
	if len(all) == 0 {
		return 0, 0
	}
	sort.Slice(all, func(i, j int) bool { return all[i] < all[j] })
	return all[len(all)/2].Seconds() * 1000, all[len(all)*99/100].Seconds() * 1000
}

// field reads a number from a file in /proc. It gives 0 for a thread that has ended.
func field(path string, index int) float64 {
	text, _ := os.ReadFile(path)
	if words := strings.Fields(string(text)); index < len(words) {
		return must(strconv.ParseFloat(words[index], 64))
	}
	return 0
}

func cpuMicroseconds(pid int) float64 {
	var t unix.Timespec
	check(unix.ClockGettime(int32(^pid<<3|2), &t)) // the id that clock_getcpuclockid(3) gives
	return float64(t.Nano()) / 1000
}

// coreTimes are the kernel's ticks, so other programs and the time that a hypervisor steals do not count as idle.
type coreTimes struct{ idle, total float64 }

// readCoreTimes sums the cores that this process may use.
func readCoreTimes() coreTimes {
	var cores unix.CPUSet
	check(unix.SchedGetaffinity(0, &cores))
	return parseCoreTimes(string(must(os.ReadFile("/proc/stat"))), cores.IsSet)
}

func parseCoreTimes(stat string, isUsable func(core int) bool) (sum coreTimes) {
	for _, line := range strings.Split(stat, "\n") {
		name, ticks, _ := strings.Cut(line, " ")
		core, err := strconv.Atoi(strings.TrimPrefix(name, "cpu"))
		if err != nil || !isUsable(core) {
			continue
		}
		var user, nice, system, idle, iowait, irq, softirq, steal float64
		must(fmt.Sscan(ticks, &user, &nice, &system, &idle, &iowait, &irq, &softirq, &steal))
		sum.idle += idle + iowait
		sum.total += user + nice + system + idle + iowait + irq + softirq + steal
	}
	return sum
}

func (t coreTimes) idleSince(before coreTimes) float64 {
	return (t.idle - before.idle) / (t.total - before.total)
}

func residentMiB(pids []string) (sum float64) {
	for _, pid := range pids {
		sum += field("/proc/"+pid+"/statm", 1) * float64(os.Getpagesize()) / mib
	}
	return sum
}

// diskMiB gives the size of the largest directory. A file with several hard links counts once.
func diskMiB(dirs []string) (largest float64) {
	for _, dir := range dirs {
		size, seen := 0.0, map[uint64]bool{}
		check(filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
			if os.IsNotExist(err) && path != dir {
				return nil
			} else if err != nil {
				return err
			}
			if stat := info.Sys().(*syscall.Stat_t); !seen[stat.Ino] {
				seen[stat.Ino] = true
				size += float64(stat.Blocks) * 512 / mib
			}
			return nil
		}))
		if size > largest {
			largest = size
		}
	}
	return largest
}

// A counter belongs to one process or thread, so that a thread that ends subtracts nothing from a figure.
type counter struct{ figure, owner string }

func readCounters(pids []string) map[counter]float64 {
	counts := map[counter]float64{{"client_cpu_us", ""}: cpuMicroseconds(os.Getpid())}
	for _, pid := range pids {
		counts[counter{"cpu_us", pid}] = cpuMicroseconds(must(strconv.Atoi(pid)))
		for _, thread := range must(filepath.Glob("/proc/" + pid + "/task/*")) {
			counts[counter{"switches", thread}] = field(thread+"/schedstat", 2)
			if name, _ := os.ReadFile(thread + "/comm"); strings.Contains(string(name), "CompilerThre") {
				counts[counter{"jit_cpu_us", thread}] = field(thread+"/schedstat", 0) / 1000
			}
		}
	}
	return counts
}

// metered gives the rate of the messages that are counted while work runs, and the costs of a message.
func metered(pids []string, count func() int64, work func()) figures {
	before := readCounters(pids)
	began, first := now(), count()
	work()
	messages := float64(count() - first)
	result := figures{"messages": messages, "rate": messages / (now() - began).Seconds(), "rss_mib": residentMiB(pids)}
	for key, value := range readCounters(pids) {
		if used := value - before[key]; used > 0 && messages > 0 {
			result[key.figure] += used / messages
		}
	}
	return result
}
