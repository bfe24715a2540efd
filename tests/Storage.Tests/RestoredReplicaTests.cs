using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Tests.Fakes;

namespace GrainKeeper.Storage.Tests;

/// <summary>A restored replica must never use an epoch again, because fencing tokens would repeat.</summary>
public sealed class RestoredReplicaTests : IDisposable
{
    private static readonly StandbyRecord Active = new()
    {
        Pair = 7, Generation = 1, IsSecond = false, Base = new Epoch(1), First = new("eu", []), Second = new("us", []),
        Key = new byte[32],
    };

    private readonly TemporaryDirectory _directory = new();

    private LossRecord Loss => OriginFiles.FindLoss(DiskFileSystem.Instance, _directory.Path)!.Value;

    public void Dispose() => _directory.Dispose();

    [Theory]
    [InlineData(3, 0)]
    [InlineData(3, 1_500_000_000)]
    [InlineData(1_600_000_000, 1_500_000_000)]
    public void Epoch_exceeds_the_clock_the_stated_token_and_all_promises(int accepted, int above)
    {
        var ofClock = LossEpoch.Choose(DateTimeOffset.UtcNow.ToUnixTimeMilliseconds()).Value;
        Store(new TreeHistory().Create("/a").Txns[0].Payload, accepted);

        var epoch = RestoredReplica.Mark(_directory.Path, new Epoch(above));

        var lowest = Math.Max(ofClock, Math.Max(accepted, above) + 1);
        Assert.InRange(epoch.Value, lowest, lowest + 100_000);
        Assert.Equal((epoch, LossStage.Declared), (Loss.Epoch, Loss.Stage));
        Assert.Equal(epoch, EpochFile.Read(DiskFileSystem.Instance, _directory.Path, FileNames.AcceptedEpoch));
    }

    [Theory]
    [InlineData("empty", "has no valid file 'server'")]
    [InlineData("clock", "nothing was changed, because")]
    [InlineData("standby", "belongs to a standby")]
    public void Replica_for_which_no_safe_epoch_is_known_stays_unchanged(string content, string refusal)
    {
        var tomorrow = DateTimeOffset.UtcNow.AddDays(1).ToUnixTimeMilliseconds();
        if (content != "empty")
        {
            var later = new TreeHistory().Add(OpCode.Multi, _ => { }, time: tomorrow).Txns[0].Payload;
            Store(
                content == "clock" ? later : StandbyTranslation.Encode(Active with { IsSecond = true }, tomorrow),
                accepted: 1);
        }

        var error = Assert.Throws<StorageException>(() => RestoredReplica.Mark(_directory.Path));

        Assert.Contains(refusal, error.Message, StringComparison.Ordinal);
        Assert.Equal(default, Loss);
    }

    [Fact]
    public void Active_ensemble_stays_in_its_range_of_epochs_and_keeps_a_later_promise()
    {
        var promised = Active.FollowingEpoch(1);
        Store(StandbyTranslation.Encode(Active, 0), promised.Value);

        Assert.Equal(promised, RestoredReplica.Mark(_directory.Path, Epoch.None));
        Assert.Equal(Active.EpochAfterRestore(new Epoch(1)), Loss.Epoch);
    }

    private void Store(ReadOnlyMemory<byte> payload, int accepted)
    {
        var options = StorageHarness.Options with { Directory = _directory.Path };
        using var storage = StorageHarness.Open(DiskFileSystem.Instance, options);
        storage.WriteEpochs(accepted, 1);
        storage.Execute(
            new ZabEffect.Append([new(StorageHarness.Z(1, 1), TxnKind.Application, payload)], storage.NextToken()));
        storage.Storage.Sync();
    }
}
