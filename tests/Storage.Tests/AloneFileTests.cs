using System.Buffers;
using System.Text.Json;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Standby;
using GrainKeeper.Storage.Tests.Fakes;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests the file that preserves the transactions which exist only in a replaced ensemble.</summary>
public sealed class AloneFileTests : IDisposable
{
    private readonly TemporaryDirectory _directory = new();

    public void Dispose() => _directory.Dispose();

    [Fact]
    public async Task File_contains_the_operations_after_the_fork_and_nothing_else()
    {
        var listener = new RecordingStorageListener();
        await using var storage = ReplicaStorage.Open(StorageHarness.Options with { Directory = Path.Combine(_directory.Path, "tree") }, new FakeState(), listener);
        storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(1), 1));
        storage.Execute(new ZabEffect.Append([Change(1, "/before", "x"u8.ToArray()), Change(2, "/käse", "müde \"\n"u8.ToArray()), Change(3, "/binary", [0, 255])], 2));
        listener.WaitFor(2);

        var (path, wasPurged) = await AloneFile.WriteAsync(storage, _directory.Path, "root", StorageHarness.Z(1, 1), StorageHarness.Z(1, 3), () => throw new InvalidOperationException("nothing was purged"));

        Assert.False(wasPurged);
        Assert.Equal(Path.Combine(_directory.Path, "alone-root-1.jsonl"), path);
        var lines = (await File.ReadAllLinesAsync(path)).Select(l => JsonDocument.Parse(l).RootElement).ToList();
        Assert.Equal(["/käse", "/binary"], lines.Select(l => l.GetProperty("path").GetString()));
        Assert.Equal(("0x100000002", "2023-11-14T22:13:20.0000000Z", "0x5", "create", "müde \"\n"), (Text(0, "zxid"), Text(0, "time"), Text(0, "session"), Text(0, "operation"), Text(0, "data")));
        Assert.Equal([0, 255], lines[1].GetProperty("base64").GetBytesFromBase64());

        // A second write creates a new file instead of replacing the first one.
        var (second, _) = await AloneFile.WriteAsync(storage, _directory.Path, "root", StorageHarness.Z(1, 2), StorageHarness.Z(1, 3), () => throw new InvalidOperationException("nothing was purged"));
        Assert.Equal("alone-root-2.jsonl", Path.GetFileName(second));

        // The same writes are not saved twice.
        var (again, _) = await AloneFile.WriteAsync(
            storage, _directory.Path, "root", StorageHarness.Z(1, 1), StorageHarness.Z(1, 3), () => null!);
        Assert.Equal((path, 2), (again, Directory.GetFiles(_directory.Path).Length));

        string? Text(int line, string name) => lines[line].GetProperty(name).GetString();
    }

    internal static Txn Change(uint counter, string path, byte[] data)
    {
        var output = new ArrayBufferWriter<byte>();
        var writer = new TxnWriter(output);
        writer.Begin(new TxnHeader(5, 1, 1_700_000_000_000, OpCode.Create));
        writer.Create(OpCode.Create, System.Text.Encoding.UTF8.GetBytes(path), data, false, AclList.Open, NodeKind.Persistent, 0, 1);
        writer.End();
        return new Txn(StorageHarness.Z(1, counter), TxnKind.Application, output.WrittenMemory);
    }
}
