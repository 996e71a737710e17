// A VM is made of files of this side: what `backup restore` and `vm import` both do (INTERNAL).
//
//   a question of its own ─► can it be? ─► the files to a node ─► one image of all ─► vm create
//                                      └─ an earlier try has made that image ────────┘
//
// Whatever cannot work is said before the first file is sent. The image is there for as long as the
// VM has not written to its disks, and is deleted if no VM comes of it.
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

/// start() is the command's own. It sends one question, or waits and is then called again.
class vm_from_files : public procedure {
 public:
  [[nodiscard]] task::step on_reply(const reply& r, task_clock now, std::size_t which) final;
  [[nodiscard]] task::step on_timer(task_clock now) final;
  [[nodiscard]] std::vector<request> last_words() final;

 protected:
  /// When the node keeps what was uploaded, for the next try.
  enum class uploads_stay : std::uint8_t { always, unless_given_up, never };

  vm_from_files(const procedure_plan& plan, uploads_stay stay)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), stay_(stay) {}

  /// The answer to what start() has asked. Goes on with check(), or ends.
  [[nodiscard]] virtual task::step on_first_answer(command_result got, task_clock now) = 0;
  /// The answer to check(). Goes on with bring(), or ends.
  [[nodiscard]] virtual task::step on_check(command_result got) = 0;
  /// Of all files, in their order. Its hashes count only once these are sent.
  [[nodiscard]] virtual pb::ImageImport image_to_add() const = 0;
  /// `on`: the node that has made the image, or has found it. An error deletes the image.
  [[nodiscard]] virtual tl::expected<pb::VmCreate, error> vm_to_create(const pb::Image& image,
                                                                       node_id on) const = 0;
  /// For a person, when the VM is there. `found`: pb::Job.notes.
  [[nodiscard]] virtual std::string last_note(const std::vector<std::string>& found) const;

  /// The next file, not yet open. `name`: what errors of the node call it.
  upload& add_file(upload file, std::string name);
  [[nodiscard]] std::uint64_t id_of_file(std::size_t i) const { return files_[i].sent.id(); }
  [[nodiscard]] task::step check(pb::VmCheck wanted, task_clock now);
  /// `subject`: what the node's progress is about, as in "VM web".
  [[nodiscard]] task::step bring(std::string subject);

  [[nodiscard]] const invocation& inv() const noexcept { return inv_; }
  [[nodiscard]] request_context context(task_clock now = {}) const;

 private:
  enum class work : std::uint8_t { first, check, image, upload, job, create, take_back };
  struct named_upload {
    upload sent;
    std::string name;
  };

  [[nodiscard]] task::step take_image(command_result got, task_clock now);
  [[nodiscard]] task::step of_upload(task::step s);
  [[nodiscard]] task::step send_next();
  [[nodiscard]] command_result with_names_of_files(command_result r) const;
  [[nodiscard]] task::step make_vm(const command_result& image, task_clock now);
  [[nodiscard]] task::step take_vm(command_result got, task_clock now);
  [[nodiscard]] task::step take_back(command_result why, task_clock now);
  [[nodiscard]] request delete_image(task_clock now) const;

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const uploads_stay stay_;
  work doing_ = work::first;
  std::vector<named_upload> files_;
  std::size_t sent_ = 0;  // of these
  pb::ImageImport wanted_;
  std::optional<node_job> job_;
  command_result end_;
};

}  // namespace blixard::cli
