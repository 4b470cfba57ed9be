name: Install Wavetank
description: Downloads a released package, verifies its checksum, and adds its programs to PATH.

inputs:
  version:
    description: The release, such as 0.3.0. Defaults to the tag in `uses`.
  url:
    description: The URL of a directory with the packages and SHA256SUMS. Defaults to the release in this action's repository.
  sha256:
    description: The expected SHA-256 of the .tar.gz. Defaults to its entry in SHA256SUMS.
  directory:
    description: Where to unpack bin/ and share/. Defaults to a temporary directory.

runs:
  using: composite
  steps:
    - name: Install
      shell: bash
      env:
        INSTALL_VERSION: ${{ inputs.version || github.action_ref }}
        INSTALL_REPOSITORY: ${{ github.action_repository }}
        INSTALL_URL: ${{ inputs.url }}
        INSTALL_SHA256: ${{ inputs.sha256 }}
        INSTALL_DIRECTORY: ${{ inputs.directory }}
      run: '"$GITHUB_ACTION_PATH/install.sh"'
