using System.Runtime.Versioning;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Tests.Fakes;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

/// <summary>Copies a replica that is open, and writes on between the steps of the copy.</summary>
public sealed class ReplicaCopyTests : IDisposable
{
    private readonly TemporaryDirectory _directory = new();
    private readonly StorageHarness _replica;
    private readonly ReplicaCopy _copy;

    public ReplicaCopyTests()
    {
        _replica = OpenAt("replica");
        _replica.WriteEpochs(2, 2);
        _copy = new ReplicaCopy(_directory.Below("replica"), _directory.Below("copy"));
    }

    public void Dispose()
    {
        _replica.Dispose();
        _directory.Dispose();
    }

    [Theory]
    [InlineData(false, 100u)]
    [InlineData(false, 250u)]
    [InlineData(true, 100u)]
    [InlineData(true, 101u)]
    [InlineData(true, 250u)]
    [InlineData(true, 400u)]
    [Trait("Tier", "Full")]
    public void Copy_ends_with_the_chosen_transaction(bool hasSnapshot, uint last)
    {
        _replica.Append(1, 1, 100);
        if (hasSnapshot)
        {
            _replica.Snapshot();
        }

        _copy.CopySnapshot();
        Assert.Equal(last == 100, _copy.HasReached(Z(1, last)));
        _replica.Append(1, 101, 400);
        _replica.Snapshot();
        Assert.True(_copy.HasReached(Z(1, last)));

        _copy.Complete(Z(1, last));

        using var restored = OpenAt("copy");
        Assert.Equal((Z(1, last), new Epoch(2)), (restored.History.LastLogged, restored.History.AcceptedEpoch));
        Assert.Equal(_replica.State.Applied.Where(a => a.Key <= Z(1, last).Value), restored.State.Applied);
    }

    [Fact]
    public void Copy_fails_if_the_log_skips_the_transaction()
    {
        _copy.CopySnapshot();
        _replica.Append(1, 1, 5);
        _replica.Append(2, 1, 5);

        Assert.Matches("lacks transaction", Assert.Throws<StorageException>(() => _copy.Complete(Z(1, 9))).Message);
    }

    [Fact]
    public void Copy_fails_if_the_replica_has_purged_the_log_after_the_copied_snapshot()
    {
        _copy.CopySnapshot();
        for (var i = 0u; i < 4; i++)
        {
            _replica.Append(1, (i * 100) + 1, (i * 100) + 100);
            _replica.Snapshot();
        }

        Assert.ThrowsAny<StorageException>(() => _copy.Complete(Z(1, 400)));
    }

    [Fact]
    public void Copy_needs_a_readable_log_and_an_identity()
    {
        Assert.False(_copy.HasReached(Z(1, 1)));
        _replica.Append(1, 1, 2);
        Assert.Equal((true, false), (_copy.HasReached(Z(1, 2)), _copy.HasReached(Z(1, 3))));
        DiskFileSystem.Instance.CreateDirectory(_directory.Below("copy"));

        File.Move($"{_directory.Below("replica")}/{FileNames.Identity}", $"{_directory.Below("replica")}/install");
        var anonymous = Assert.Throws<StorageException>(() => _copy.Complete(Z(1, 2)));
        File.WriteAllText($"{_directory.Below("replica")}/{FileNames.LogSegment(Z(1, 3))}", "short");
        var damaged = Assert.Throws<StorageException>(() => _copy.HasReached(Z(1, 3)));

        Assert.False(File.Exists($"{_directory.Below("copy")}/install"));
        Assert.EndsWith("has no valid file 'server'", anonymous.Message, StringComparison.Ordinal);
        Assert.EndsWith("header is truncated: 5 of 64 bytes", damaged.Message, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Needs", "Linux")]
    [SupportedOSPlatform("linux")]
    public void Copy_keeps_private_files_private_and_omits_unusable_ones()
    {
        const UnixFileMode Private = UnixFileMode.UserRead | UnixFileMode.UserWrite;
        var copy = new DirectoryInfo(_directory.Below("copy"));
        Array.ForEach(["secret", "a.tmp", "a.damaged", "damaged-1.a"], n => File.WriteAllText(_directory.Below(n), ""));
        File.SetUnixFileMode(_directory.Below("secret"), Private);

        ReplicaCopy.CopyOtherFiles(_directory.Path, copy.FullName);

        Assert.Equal([("secret", Private)], copy.GetFiles().Select(file => (file.Name, file.UnixFileMode)));
    }

    private StorageHarness OpenAt(string name)
    {
        DiskFileSystem.Instance.CreateDirectory(_directory.Below(name));
        return Open(DiskFileSystem.Instance, Options with { Directory = _directory.Below(name) });
    }
}
