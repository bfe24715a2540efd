using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests the sequence numbers of locks near their overflow.</summary>
public class LockNumberTests
{
    private const int Ephemeral = (int)CreateMode.EphemeralSequential;
    private const int Persistent = (int)CreateMode.PersistentSequential;
    private readonly TestEnsemble _ensemble = new(3);
    private readonly TestClient _foreign;

    public LockNumberTests()
    {
        _foreign = new TestClient(_ensemble.Follower).Connect();
        _foreign.Create("/l");
    }

    [Theory]
    [InlineData(1_999_999_999, "k__lock__", Ephemeral, "1999999999", 2_000_000_000)]
    [InlineData(2_000_000_000, "k__lock__", Ephemeral, "0000000000", 1)]
    [InlineData(int.MaxValue, "k__lock__", Persistent, "0000000000", 1)]
    [InlineData(-7, "_c_1-lock-", Ephemeral, "0000000000", 1)]
    [InlineData(int.MaxValue, "item-", Persistent, "2147483647", int.MinValue)]
    [InlineData(int.MaxValue, "_c_1-item-", Persistent, "2147483647", int.MinValue)]
    [InlineData(int.MinValue, "member-", Ephemeral, "-2147483648", int.MinValue + 1)]
    public void Numbers_restart_on_all_servers_only_for_an_entry_of_a_free_lock(
        int number, string prefix, int mode, string suffix, int next)
    {
        Raise(number);

        Assert.Equal($"/l/{prefix}{suffix}", _foreign.Create("/l/" + prefix, flags: mode));
        Assert.All(_ensemble.Servers, s =>
            Assert.Equal(next, s.State.Tree.TryFind("/l"u8, out var node) ? node.InternalCVersion : 0));
    }

    [Fact]
    public void Data_below_a_lock_does_not_prevent_the_restart()
    {
        _foreign.Create("/l/data");
        Raise(int.MaxValue);

        Assert.Equal("/l/k__lock__0000000001", _foreign.Create("/l/k__lock__", flags: Ephemeral));
    }

    [Theory]
    [InlineData("_c_1-lock-2147483000")]
    [InlineData("_tx_1-lock-2147483000")]
    public void Occupied_lock_admits_only_the_client_that_orders_overflowed_numbers(string holder)
    {
        var own = new TestClient(_ensemble.Follower, keptResults: 8).Connect();
        _foreign.Create("/l/" + holder);
        Raise(int.MaxValue);

        Assert.Equal(ErrorCode.SystemError, Enter("k__lock__"));
        string[] entries = [EnterOwn(1), EnterOwn(2)];
        Assert.Equal(["/l/_c_2-lock-2147483647", "/l/_c_2-lock--2147483648"], entries);
        Assert.Equal(ErrorCode.SystemError, Enter("_c_3-lock-"));

        foreach (var entry in entries.Append("/l/" + holder))
        {
            Assert.Equal(ErrorCode.Ok, _foreign.Error(OpCode.Delete, Frames.PathVersion(entry)));
        }

        Assert.Equal("/l/k__lock__0000000000", _foreign.Create("/l/k__lock__", flags: Ephemeral));

        ErrorCode Enter(string prefix) =>
            _foreign.Error(OpCode.Create, Frames.Create("/l/" + prefix, flags: Ephemeral));

        string EnterOwn(int number) =>
            own.Write(number, OpCode.Create, Frames.Create("/l/_c_2-lock-", flags: Ephemeral))!.Path;
    }

    [Fact]
    public void Lock_that_is_never_free_drains_before_its_numbers_wrap()
    {
        var own = new TestClient(_ensemble.Follower, keptResults: 8).Connect();
        var create = Frames.Create("/l/_c_2-lock-", flags: Ephemeral);
        _foreign.Create("/l/_c_1-lock--294967300");
        Raise(unchecked((int)3_999_999_999));

        var last = own.Write(1, OpCode.Create, create)!.Path;
        Assert.Equal("/l/_c_2-lock--294967297", last);
        Assert.Equal(ErrorCode.SystemError, own.Write(2, OpCode.Create, create)!.Error);

        Assert.Equal(ErrorCode.Ok, _foreign.Error(OpCode.Delete, Frames.PathVersion("/l/_c_1-lock--294967300")));
        Assert.Equal(ErrorCode.Ok, _foreign.Error(OpCode.Delete, Frames.PathVersion(last)));
        Assert.Equal("/l/_c_2-lock-0000000000", own.Write(3, OpCode.Create, create)!.Path);
    }

    private void Raise(int number)
    {
        var create = Frames.Bytes(w =>
        {
            w.WriteString("/l/raise");
            w.WriteInt(sizeof(int));
            w.WriteInt(number);
            AclJuteConverter.Write(w, AclList.Open);
            w.WriteInt(RestoreFlags.RaiseSequence);
        });
        Assert.Equal(ErrorCode.Ok, _foreign.Error(OpCode.Create, create));
        Assert.Equal(ErrorCode.Ok, _foreign.Error(OpCode.Delete, Frames.PathVersion("/l/raise")));
    }
}
