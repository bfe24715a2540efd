using System.Buffers;
using System.Text;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Storage.Snapshots;
using GrainKeeper.Storage.Tests.Fakes;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

/// <summary>Snapshots that are large enough to be loaded by two threads.</summary>
public sealed class SnapshotLoaderTests
{
    private const int Nodes = 20_000;
    private static readonly string File = StorageHarness.Path("snapshot.x");
    private static readonly List<byte[]> Slices = SlicesOf(CreateState());
    private readonly SimFileSystem _files = new();

    [Fact]
    public void Large_snapshot_restores_the_same_state()
    {
        Write(Slices);
        var state = new ReplicaState();
        var writer = state.BeginRestore();
        using var reader = SnapshotFileReader.Open(_files, File);
        new SnapshotLoader(reader, writer).Load();
        writer.Complete(reader.Zxid);
        Assert.Equal(Slices.Select(Convert.ToBase64String), SlicesOf(state).Select(Convert.ToBase64String));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(20)]
    public void Damaged_block_is_reported_with_its_position(int slice)
    {
        var offset = Write(Slices)[slice];
        _files.FlipBit(File, (int)offset + SnapshotFormat.BlockHeaderSize, 0);
        using var reader = SnapshotFileReader.Open(_files, File);
        Assert.Equal(offset, Assert.Throws<StorageCorruptException>(new SnapshotLoader(reader, new ReplicaState().BeginRestore()).Load).Offset);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(20)]
    [Trait("Tier", "Full")]
    public void Slice_that_the_state_rejects_is_reported_with_its_position(int slice)
    {
        var offset = Write([.. Slices[..slice], Slices[slice][..^1], .. Slices[(slice + 1)..]])[slice];
        using var reader = SnapshotFileReader.Open(_files, File);
        var loader = new SnapshotLoader(reader, new ReplicaState().BeginRestore());
        Assert.Throws<FormatException>(loader.Load);
        Assert.Equal(offset, loader.Offset);
    }

    [Fact]
    public void Slice_that_the_second_thread_rejects_is_reported_with_its_position()
    {
        // The second thread validates the ACLs. Many slices follow, so the first thread must not keep waiting for it.
        const int Slice = 12;
        var damaged = (byte[])Slices[Slice].Clone();
        damaged.AsSpan(damaged.AsSpan().IndexOf(AclList.ReadOnly.Encoded), AclList.ReadOnly.Encoded.Length).Fill(0xff);
        var offset = Write([.. Slices[..Slice], damaged, .. Slices[(Slice + 1)..]])[Slice];
        using var reader = SnapshotFileReader.Open(_files, File);
        var loader = new SnapshotLoader(reader, new ReplicaState().BeginRestore());
        Assert.Throws<FormatException>(loader.Load);
        Assert.Equal(offset, loader.Offset);
    }

    private static ReplicaState CreateState()
    {
        var random = new Random(1);
        var builder = new TreeBuilder();
        for (var node = 0; node < Nodes; node++)
        {
            var data = node % 7 == 0 ? null : new byte[random.Next(node % 5 == 0 ? 2_000 : 300)];
            random.NextBytes(data.AsSpan());
            var path = node < 100 ? $"/{node}" : $"/{random.Next(100)}/{node}";
            builder.Add(Encoding.UTF8.GetBytes(path), data, node % 3 == 0 ? AclList.Open : AclList.ReadOnly, NodeKind.Persistent, 0, new PersistedStat(node, node + (node % 2), node, 5, 5, node % 2, 0, 0));
        }

        return ReplicaState.Of(builder.Complete(Z(1, 1)));
    }

    private static List<byte[]> SlicesOf(ReplicaState state)
    {
        var (reader, slices) = (state.OpenState(), new List<byte[]>());
        for (var more = true; more;)
        {
            var slice = new ArrayBufferWriter<byte>();
            more = reader.ReadNext(slice, 128 * 1024);
            slices.Add(slice.WrittenSpan.ToArray());
        }

        return slices;
    }

    /// <summary>Writes the snapshot, and returns the position of each slice.</summary>
    private List<long> Write(List<byte[]> slices)
    {
        List<long> offsets = [SnapshotFormat.HeaderSize];
        using var writer = new SnapshotFileWriter(_files, File, Z(1, 1));
        foreach (var slice in slices)
        {
            writer.Append(slice);
            offsets.Add(offsets[^1] + SnapshotFormat.BlockSize(slice.Length));
        }

        writer.Finish(Z(1, 1));
        Assert.InRange(offsets[^1], SnapshotLoader.LargeSnapshot, long.MaxValue);
        return offsets;
    }
}
