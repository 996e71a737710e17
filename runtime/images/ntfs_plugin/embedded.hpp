// The plugin for ntfs-3g (plugin.cpp), embedded so that the node can send it to the temporary VM.
#pragma once

#include <string_view>

namespace blixard::ntfs_plugin {

/// Returns the shared library.
[[nodiscard]] std::string_view library();

}  // namespace blixard::ntfs_plugin
