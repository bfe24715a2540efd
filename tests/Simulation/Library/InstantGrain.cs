using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Grains;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Simulation.Transactions;

namespace GrainKeeper.Simulation.Library;

/// <summary>
/// A typed grain at its leader, which counts its commits. It runs the product's <see cref="ParticipantActivation"/>
/// with a storage that takes no time and never fails.
/// </summary>
internal sealed class InstantGrain : IParticipantState
{
    private readonly ParticipantId _id;
    private readonly VirtualRoleEnvironment _leader;
    private readonly ParticipantActivation _core;
    private int _commits;
    private int _claims;

    public InstantGrain(ParticipantId id, VirtualRoleEnvironment leader) =>
        (_id, _leader, _core) = (id, leader, new(id.Name, this, 10_000));

    public List<string> Finished { get; } = [];

    public bool MustProveKey => false;

    public bool IsTyped => true;

    public bool OrdersVotes => true;

    public Guid CreateClaim() => new(++_claims, 0, 1, new byte[8]);

    public TransactionInput.ResourcePrepared Validate(string id, ReadOnlyMemory<byte> operations) => new(
        TransactionVote.Yes,
        operations,
        StateChange.Encode(BitConverter.GetBytes(_commits), BitConverter.GetBytes(_commits + 1)));

    public void Prepare(TransactionId id, TransactionEffect.Prepare prepare, Action<ActivationEffect.Answer> done)
    {
        var claim = _leader.Roles.Claims.GetValueOrDefault(_id);
        Post(new ActivationInput.Prepare(
            done, $"{id}", _leader.Roles.Number, claim, prepare.Payload, prepare.LockWait));
    }

    public void Finish(
        TransactionId id, Decision decision, ReadOnlyMemory<byte> data, Action<ActivationEffect.Answer> done) =>
        Post(new ActivationInput.Finish(done, $"{id}", _leader.Roles.Number, decision, data)
        {
            Claim = _leader.Roles.Claims.GetValueOrDefault(_id),
        });

    private void Post(ActivationInput input) => _leader.After(0, () =>
    {
        var effects = new List<ActivationEffect>();
        _core.Step(input, _leader.Time, effects);
        effects.ForEach(Execute);
    });

    private void Execute(ActivationEffect effect)
    {
        switch (effect)
        {
            case ActivationEffect.Answer answer:
                ((Action<ActivationEffect.Answer>)answer.Call.Caller)(answer);
                break;
            case ActivationEffect.SendClaim send:
                _leader.Roles.Claim(_id, send.Request, long.MaxValue, a => Post(new ActivationInput.ClaimAnswered(a)));
                break;
            case ActivationEffect.Store { Change: { } change }:
                _commits += change.Decision == Decision.Commit ? 1 : 0;
                Post(new ActivationInput.Changed());
                Post(new ActivationInput.StorageAnswered(null));
                break;
            case ActivationEffect.Load or ActivationEffect.Store:
                Post(new ActivationInput.StorageAnswered(null));
                break;
            default:
                throw new InvalidOperationException($"{_id} has the effect {effect} without a fault");
        }
    }
}
