// Tests the cache of a repository's index, and the files that show restic's progress.
#include <gmock/gmock.h>

#include <filesystem>
#include <string>

#include "runtime/backups/targets/restic_cache.hpp"
#include "runtime/backups/targets/store.hpp"
#include "tests/unit/backups/targets/fake_restic.hpp"

namespace blixard::backups {
namespace {

class cached_reads : public runs {
 protected:
  /// `dump` writes "ab", runs `with_cache` if it has one, and writes "cd".
  void dumps(const std::string& with_cache) const {
    restic(R"(*" dump"*) printf ab; case $cache in /*) echo cached >>uses; mkdir -p $cache; )" +
           with_cache + R"( ;; *) echo direct >>uses ;; esac; printf cd ;;)");
  }
  [[nodiscard]] std::string read_with(restic_cache& cache) const {
    return store{target(), "s", {.cache = &cache}}.read({}, "disk").value_or("failed");
  }
  [[nodiscard]] std::string uses() const { return read_file(directory / "uses").value_or(""); }
};

TEST_F(cached_reads, share_a_cache_up_to_its_limit_that_ends_with_its_task) {
  dumps("printf 1234 >$cache/index");
  std::string path;
  {
    restic_cache cache{directory.path(), 4};
    EXPECT_EQ(read_with(cache) + read_with(cache), "abcdabcd");
    path = cache.directory();
    EXPECT_EQ(read_file(path + "/index").value_or(""), "1234");
  }
  EXPECT_EQ(uses(), "cached\ncached\n");
  EXPECT_FALSE(std::filesystem::exists(path));
}

TEST_F(cached_reads, continue_without_a_cache_that_outgrows_its_limit) {
  for (const std::string then : {"", "; hang"}) {
    std::filesystem::remove(directory / "uses");
    dumps("printf 12345 >$cache/index" + then);
    restic_cache cache{directory.path(), 4};
    EXPECT_EQ(read_with(cache) + read_with(cache), "abcdabcd");
    EXPECT_THAT(uses(), testing::MatchesRegex("cached\n(direct\n)+"));
    EXPECT_FALSE(std::filesystem::exists(cache.directory()));
  }
}

TEST_F(cached_reads, never_blame_the_target_for_the_cache) {
  for (const std::string why : {"no space left on device", "ciphertext verification failed",
                                "write $cache/index: input/output error"}) {
    dumps("fail \"" + why + "\"");
    restic_cache cache{directory.path()};
    EXPECT_EQ(read_with(cache), "abcd") << why;
  }
}

/// The pauses are far shorter than the timeout, and together longer.
TEST_F(cached_reads, a_silent_restore_runs_as_long_as_it_writes) {
  restic("*) mkdir out; for i in $(seq 35); do echo >out/layer; sleep 0.2; done; echo done ;;");
  const restic_call call{.words = {"restore"},
                         .timeout = std::chrono::seconds{6},
                         .output_directory = directory / "out"};
  EXPECT_EQ(run_restic(target(), "s", call, {}).value_or(""), "done\n");
}

}  // namespace
}  // namespace blixard::backups
