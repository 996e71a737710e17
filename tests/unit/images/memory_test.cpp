// Tests a node's saved-memory files. A warm start must never be given a damaged file.
#include <gtest/gtest.h>
#include <unistd.h>

#include <chrono>
#include <filesystem>
#include <fstream>
#include <future>
#include <memory>
#include <optional>
#include <string>

#include "runtime/images/image_store.hpp"

namespace blixard::images {
namespace {

namespace fs = std::filesystem;

struct saved_memory : ::testing::Test {
  fs::path directory = fs::temp_directory_path() / ("blixard-memory." + std::to_string(::getpid()));
  std::optional<image_store> node_store;
  pb::Image image;

  void SetUp() override {
    fs::create_directories(directory / "images");
    node_store.emplace(image_store::settings{.data_dir = directory.string(),
                                             .self = node_id{1},
                                             .forget_after = std::chrono::seconds{0}});
    ASSERT_TRUE(node_store->start(cluster_id{7}));
    image.set_name("base@warm");
    put(*image.add_files(), "disk");
    put(*image.add_memory_files(), "ram");
    put(*image.add_memory_files(), "devices");
  }
  void TearDown() override {
    node_store.reset();
    fs::remove_all(directory);
  }
  void put(pb::ImageFile& as, const std::string& content) const {
    const auto path = directory / "images" / "job-1";
    std::ofstream(path) << content;
    as.set_hash(hash_file(path.string(), [](std::uint64_t) { return true; }).value());
    as.add_nodes(1);
    fs::rename(path, path_of(as));
  }
  [[nodiscard]] fs::path path_of(const pb::ImageFile& file) const {
    return directory / "images" / hex_encode(file.hash());
  }
  void refresh(const std::vector<pb::Image>& all) {
    pb::Node self;
    self.set_id(1);
    self.set_state(pb::NODE_READY);
    self.set_incarnation(3);
    node_store->refresh(all, {self}, true);
  }
  /// Prepares the files for a warm start and returns the reason why the memory is unusable, if any.
  /// The disk is created either way.
  pb::Why start(const std::string& disk) {
    const auto promise = std::make_shared<std::promise<vm::disk_progress>>();
    auto made = promise->get_future();
    node_store->make_disks({{disk, image.files(0).hash(), "raw", 4},
                            {disk, image.memory_files(0).hash(), vm::memory_format},
                            {disk, image.memory_files(1).hash(), vm::memory_format}},
                           [promise](const vm::disk_progress& updates) {
                             if (updates.ended) promise->set_value(updates);
                           });
    while (made.wait_for(std::chrono::milliseconds{5}) != std::future_status::ready)
      refresh({image});
    const auto updates = made.get();
    EXPECT_EQ(updates.failure.code, errc::ok) << updates.failure.message;
    EXPECT_EQ(size_of(vm::path_of_created_disk(directory.string(), disk)), 4U);
    return updates.memory_failure;
  }
};

TEST_F(saved_memory, a_modified_file_is_deleted_and_the_vm_starts_cold) {
  EXPECT_EQ(start("one").code(), pb::Why::NOTHING);
  std::ofstream(path_of(image.memory_files(0)), std::ios::app) << "more";
  EXPECT_EQ(start("two").code(), pb::Why::WARM_FILE_DAMAGED);
  EXPECT_FALSE(fs::exists(path_of(image.memory_files(0))));
  EXPECT_EQ(node_store->updates().value().image_files().gone(0), image.memory_files(0).hash());
  EXPECT_EQ(start("three").code(), pb::Why::WARM_FILE_DAMAGED);
}

TEST_F(saved_memory, is_not_waited_for_if_its_nodes_are_down) {
  fs::remove(path_of(image.memory_files(1)));
  image.mutable_memory_files(1)->set_nodes(0, 2);
  const auto why = start("one");
  EXPECT_EQ(why.code(), pb::Why::WARM_FILE_AWAY);
  EXPECT_EQ(why.said(), "no node that has it is up");
}

TEST_F(saved_memory, is_kept_exactly_as_long_as_its_snapshot) {
  refresh({image});
  node_store->tick();
  for (const auto& file : image.memory_files()) EXPECT_TRUE(fs::exists(path_of(file)));
  refresh({});
  node_store->tick();
  for (const auto& file : image.memory_files()) EXPECT_FALSE(fs::exists(path_of(file)));
}

}  // namespace
}  // namespace blixard::images
