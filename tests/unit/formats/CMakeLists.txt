blixard_test(formats_test LINK blixard_formats)
