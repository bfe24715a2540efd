using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Grains;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>One activation of a grain. The test plays the leader and the storage.</summary>
internal sealed class ActivationProbe : IParticipantState
{
    private readonly ParticipantActivation _core;
    private int _claims;
    private long _now;

    public ActivationProbe() => _core = new("g", this, callTimeout: 3_000);

    public List<string> Finished { get; } = [];

    public bool MustProveKey { get; set; }

    public bool IsTyped { get; set; }

    public bool OrdersVotes => true;

    public Guid Claim { get; private set; }

    /// <summary>The answer of the user's code.</summary>
    public TransactionInput.ResourcePrepared Vote { get; set; } =
        new(TransactionVote.Yes, new byte[1], new byte[] { 1 });

    /// <summary>The effects of the last input.</summary>
    public List<ActivationEffect> Effects { get; } = [];

    public string? Holder => _core.Holder;

    public static HeldVote Held(string id) => new(id, new byte[1], new byte[] { 1 });

    public Guid CreateClaim() => Claim = new(++_claims, 0, 0, new byte[8]);

    public TransactionInput.ResourcePrepared Validate(string id, ReadOnlyMemory<byte> operations) => Vote;

    /// <summary>Gets a claim of epoch 1, by a commit that is long finished.</summary>
    public void Activate(params HeldVote[] inherited)
    {
        Assert.Equal(("New", "load", "old: ok"), (Commit("old"), Grant(inherited), Stored()));
    }

    public string Prepare(string id, long epoch = 1, Guid? claim = null) =>
        Step(new ActivationInput.Prepare(id, id, epoch, claim ?? Claim, default, LockWait: 500));

    public string Commit(string id, long epoch = 1, ReadOnlyMemory<byte> redo = default) =>
        Step(new ActivationInput.Finish(id, id, epoch, Decision.Commit, redo) { Claim = Claim });

    public string Abort(string id, long epoch = 1, int undo = 0, bool withdraws = false) =>
        Step(new ActivationInput.Finish(id, id, epoch, Decision.Abort, new byte[undo]) { IsWithdrawal = withdraws });

    public string Read() => Step(new ActivationInput.Read("read"));

    public string Answer(ClaimAnswer answer) => Step(new ActivationInput.ClaimAnswered(answer));

    public string Grant(params HeldVote[] votes) => Answer(new(ClaimStatus.Granted, Epoch: 1) { Prepared = votes });

    public string Stored(string? problem = null) => Step(new ActivationInput.StorageAnswered(problem));

    /// <summary>Advances the time, with a tick only at the deadlines.</summary>
    public string Wait(int ms)
    {
        var (end, effects) = (_now + ms, new List<string>());
        while (_core.NextDeadline <= end)
        {
            Assert.True(effects.Count < 100, "the deadline does not advance");
            _now = Math.Max(_now, _core.NextDeadline);
            effects.Add(Step(new ActivationInput.Tick()));
        }

        _now = end;
        return string.Join("; ", effects.Where(text => text.Length > 0));
    }

    public string Step(ActivationInput input)
    {
        Effects.Clear();
        _core.Step(input, _now, Effects);
        return string.Join("; ", Effects.Select(effect => effect switch
        {
            ActivationEffect.Answer e => $"{e.Call.Caller}: {e.Vote?.Vote.ToString() ?? e.Problem ?? "ok"}",
            ActivationEffect.SendClaim e => $"{e.Request.Kind}{(e.Request.NeedsBarrier ? " with barrier" : "")}",
            ActivationEffect.Store e => $"store {e.Change?.Id}".TrimEnd(),
            ActivationEffect.Load => "load",
            _ => "deactivate",
        }));
    }
}
