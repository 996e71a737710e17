// Creates a VM from local files. This is the base class of `backup restore` and `vm import`
// (internal to the CLI).
//
//   first query ─► dry run ─► upload the files ─► the node makes them the disks of the new VM
//
// The dry run reports any foreseeable failure before the first file is sent, and chooses the node.
// If it chooses none, as for a VM whose disks cannot have replicas, the node builds an image, and
// `vm create` follows. That image exists until the VM has written to its disks, and is deleted if
// the VM cannot be created.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/commands/data/upload.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

/// The subclass implements start(), which either sends the first query, or waits and is then called
/// again.
class vm_from_files : public procedure {
 public:
  [[nodiscard]] task::step on_reply(const reply& r, task_clock now, std::size_t which) final;
  [[nodiscard]] task::step on_timer(task_clock now) final;
  [[nodiscard]] std::vector<request> cleanup_requests() final;

 protected:
  /// Whether the node keeps uploaded data for a later attempt.
  enum class keep_uploads : std::uint8_t { always, unless_cancelled, never };

  vm_from_files(const procedure_plan& plan, keep_uploads keep)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), keep_(keep) {}

  /// Handles the reply to the query of start(). Must continue with check(), or finish.
  [[nodiscard]] virtual task::step on_first_answer(command_result got, task_clock now) = 0;
  /// Handles the reply to check(). Must continue with transfer(), or finish.
  [[nodiscard]] virtual task::step on_check(command_result got) = 0;
  /// Returns the import request for all files, in the order in which they were added. Its hashes
  /// are used only after the files are uploaded.
  [[nodiscard]] virtual pb::ImageImport image_to_add() const = 0;
  /// Returns the command that creates the VM from the image.
  [[nodiscard]] virtual pb::VmCreate vm_to_create(const pb::Image& image) const = 0;
  /// Returns the VM whose disks the files become without an image.
  [[nodiscard]] virtual pb::VmCreate vm_to_adopt() const = 0;
  /// Returns a warning for the user, in text and JSON, once the VM is created; empty if none.
  [[nodiscard]] virtual std::string warning() const { return {}; }
  /// Returns a note to print once the VM is created. `found` is pb::Job.notes.
  [[nodiscard]] virtual std::string last_note(const std::vector<std::string>& found) const;

  /// Adds a file to upload, which the caller must still open. `name` identifies the file in the
  /// node's errors.
  upload& add_file(upload file, std::string name);
  [[nodiscard]] std::uint64_t id_of_file(std::size_t i) const { return files_[i].file_upload.id(); }
  [[nodiscard]] task::step check(pb::VmCheck wanted, task_clock now);
  /// Uploads the files, builds the image and creates the VM. `subject` labels the progress line, as
  /// in "VM web".
  [[nodiscard]] task::step transfer(std::string subject);

  [[nodiscard]] const invocation& inv() const noexcept { return inv_; }
  [[nodiscard]] request_context context(task_clock now = {}) const;

 private:
  enum class stage : std::uint8_t { first, check, image, upload, job, show, create, roll_back };
  struct named_upload {
    upload file_upload;
    std::string name;
  };

  [[nodiscard]] task::step on_image(command_result got, task_clock now);
  [[nodiscard]] task::step begin_upload();
  [[nodiscard]] const std::string& pool_of_file(std::size_t i) const;
  [[nodiscard]] task::step upload_step(task::step s);
  [[nodiscard]] task::step upload_next_or_import();
  [[nodiscard]] command_result with_file_names(command_result r) const;
  [[nodiscard]] task::step create_vm(const command_result& image, task_clock now);
  [[nodiscard]] task::step on_vm_created(command_result got, task_clock now);
  [[nodiscard]] task::step roll_back(command_result why, task_clock now);
  [[nodiscard]] request delete_image(task_clock now) const;

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const keep_uploads keep_;
  stage stage_ = stage::first;
  std::vector<named_upload> files_;
  std::size_t files_uploaded_ = 0;  // number of files that are uploaded
  pb::ImageImport import_;
  // The files go into the VM's pool, on a node that has it:
  std::string pool_;
  node_id node_with_pool_;
  node_id connected_;
  std::vector<std::string> disk_pools_;  // empty unless the files become disks without an image
  std::optional<node_job> job_;
  command_result end_;
};

}  // namespace blixard::cli
