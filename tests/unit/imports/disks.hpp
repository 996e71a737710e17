// A fixture with a temporary directory in which tests create disk images, with `qemu-img` or byte
// by byte.
#pragma once

#include <gtest/gtest.h>

#include <cstdint>
#include <filesystem>
#include <string>
#include <string_view>

#include "runtime/base/os/process.hpp"
#include "runtime/base/os/system.hpp"
#include "tests/unit/base/temporary_directory.hpp"

namespace blixard::imports {

class with_disks : public ::testing::Test {
 protected:
  void SetUp() override {
    if (run_program({"qemu-img", "--version"}, {}).is_missing) GTEST_SKIP() << "no qemu-img";
  }

  [[nodiscard]] std::string at(const std::string& name) const {
    return directory_.path() + "/" + name;
  }
  std::string put(const std::string& name, std::string_view bytes) const {
    std::filesystem::create_directories(std::filesystem::path{at(name)}.parent_path());
    EXPECT_TRUE(write_file(at(name), bytes, false));
    return at(name);
  }
  /// Runs shell commands in the temporary directory.
  void shell(const std::string& commands) const {
    const auto done = run_program({"sh", "-ec", "cd \"$0\"; " + commands, directory_.path()}, {});
    ASSERT_EQ(done.exit_code, 0) << commands << ": " << done.last_line();
  }
  void patch(const std::string& name, std::uint64_t offset, std::string_view bytes) const {
    put(name, read_file(at(name)).value().replace(offset, bytes.size(), bytes));
  }

 private:
  test::temporary_directory directory_;
};

}  // namespace blixard::imports
