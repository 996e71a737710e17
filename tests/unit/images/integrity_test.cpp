// Tests that truncated qcow2 images are detected. The images are created with qemu-img.
#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>

#include "runtime/images/detect_format.hpp"

namespace blixard::images {
namespace {

namespace fs = std::filesystem;

struct qcow2_image : ::testing::TestWithParam<const char*> {
  fs::path directory = fs::temp_directory_path() / ("blixard-whole." + std::to_string(::getpid()));
  fs::path image = directory / "image";

  void SetUp() override {
    fs::create_directories(directory);
    const auto raw = (directory / "raw").string();
    const auto made =
        "dd if=/dev/urandom of=" + raw + " bs=1M count=5 status=none && truncate -s 40M " + raw +
        " && qemu-img convert -f raw -O qcow2 " + GetParam() + " " + raw + " " + image.string();
    if (std::system(made.c_str()) != 0) GTEST_SKIP() << "there is no qemu-img";  // NOLINT
  }
  void TearDown() override { fs::remove_all(directory); }
  [[nodiscard]] bool is_complete() const {
    const auto info = detect_format(image.string(), "it");
    EXPECT_TRUE(info);
    return info && check_complete(image.string(), *info, "it", [] { return true; }).has_value();
  }
};

TEST_P(qcow2_image, is_incomplete_if_its_tables_point_past_the_end_of_the_file) {
  ASSERT_TRUE(is_complete());
  for (const auto fraction : {0.97, 0.6, 0.1}) {
    fs::resize_file(
        image, static_cast<std::uintmax_t>(static_cast<double>(fs::file_size(image)) * fraction));
    EXPECT_FALSE(is_complete()) << "cut to " << fs::file_size(image);
  }
}

INSTANTIATE_TEST_SUITE_P(made, qcow2_image,
                         ::testing::Values("", "-c", "-o compat=0.10", "-o cluster_size=4k",
                                           "-o extended_l2=on,cluster_size=128k"));

}  // namespace
}  // namespace blixard::images
