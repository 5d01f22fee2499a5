package main

import (
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// The limits of a basic cloud volume.
const writesPerSecond, writtenBytesPerSecond = 3000, 125 << 20

func mountProperty(column string) string {
	mounts := strings.Fields(output("findmnt", "--noheadings", "--bytes", "--output", column, "--target", *dataDirectory))
	return mounts[len(mounts)-1]
}

func fileSystem() string { return mountProperty("FSTYPE") }

func deviceDirectory() string { return "/sys/dev/block/" + mountProperty("MAJ:MIN") }

func checkDataDirectory() {
	check(fileSystem() != "tmpfs", "%s is in memory, where an fsync costs nothing; pass a directory on a disk with --data", *dataDirectory)
	needed := math.Ceil(20 * *scale)
	check(must(strconv.ParseFloat(mountProperty("AVAIL"), 64)) > needed*1e9,
		"%s has less than %v GB free; change --data or --scale", *dataDirectory, needed)
}

// createLimitedCgroup returns a new cgroup whose writes to the data directory's disk are limited.
func createLimitedCgroup() (cgroup string, err error) {
	disk := deviceDirectory()
	if !exists(disk) {
		return "", fmt.Errorf("%s is not on a block device", *dataDirectory)
	} else if exists(disk + "/partition") {
		disk += "/.."
	}
	parent, limits := "/sys/fs/cgroup", map[string]any{"io.max": fmt.Sprintf("wiops=%d wbps=%d", writesPerSecond, writtenBytesPerSecond)}
	if !exists(parent + "/cgroup.controllers") {
		parent += "/blkio"
		limits = map[string]any{"blkio.throttle.write_iops_device": writesPerSecond, "blkio.throttle.write_bps_device": writtenBytesPerSecond}
	}
	if cgroup, err = os.MkdirTemp(parent, "etclite-benchmark-"); err != nil {
		return "", err
	}
	for name, limit := range limits {
		if err = os.WriteFile(cgroup+"/"+name, fmt.Appendln(nil, strings.TrimSpace(readFile(disk+"/dev")), limit), 0); err != nil {
			os.Remove(cgroup)
			return "", err
		}
	}
	return cgroup, nil
}

func syncDisk() { output("sync", "--file-system", *dataDirectory) }

// deviceBytes returns the bytes written to the device so far, or 0 without a device. The count of a process would omit the
// file system's own writes, and include pages that never reach the disk.
func deviceBytes() float64 {
	const sectorBytes = 512
	if !exists(deviceDirectory()) {
		return 0
	}
	syncDisk()
	return sectorBytes * deviceCounter(sectorsWritten)
}

// The fields of a device's statistics (docs.kernel.org/block/stat.html).
const sectorsWritten, cacheFlushes = 6, 15

func deviceCounter(field int) float64 {
	return must(strconv.ParseFloat(strings.Fields(readFile(deviceDirectory() + "/stat"))[field], 64))
}

// readTree brings a directory's files into the page cache, and returns their size. A server may delete some meanwhile.
func readTree(directory string) (total int64) {
	filepath.WalkDir(directory, func(path string, _ fs.DirEntry, _ error) error {
		if file, err := os.Open(path); err == nil {
			count, _ := io.Copy(io.Discard, file)
			total += count
			file.Close()
		}
		return nil
	})
	return total
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func readFile(path string) string { return string(must(os.ReadFile(path))) }

// writeFile replaces a file in one step, so that an interruption cannot truncate it.
func writeFile(path, text string) {
	must(0, os.MkdirAll(filepath.Dir(path), 0o755))
	must(0, os.WriteFile(path+".new", []byte(text), 0o644))
	must(0, os.Rename(path+".new", path))
}
