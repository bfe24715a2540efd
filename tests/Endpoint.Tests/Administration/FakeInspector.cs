using GrainKeeper.Common.Inspection;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Inspection;

namespace GrainKeeper.Endpoint.Tests.Administration;

/// <summary>An ensemble with the sessions 1 to 150, empty reports, and a server 3 that does not answer.</summary>
internal sealed class FakeInspector : IEnsembleInspector, IProgramTransactionFinder
{
    public Task<ProgramTransactionList> FindAsync(Credentials caller, string? id, CancellationToken token) =>
        Task.FromResult(new ProgramTransactionList([], IsCut: false, HasHidden: false, []));

    public Task<InspectionReport> AnswerAsync(string tree, Credentials caller, InspectionQuery query) =>
        Task.FromResult(new InspectionReport());

    public Task<InspectionReport> EndSessionAsync(string tree, Credentials caller, long session) =>
        Task.FromResult(new InspectionReport());

    public Task<SessionsById?> PageSessionsAsync(string tree, Credentials caller, long from, int limit)
    {
        var ids = Enumerable.Range(1, 150).Where(id => id >= from).ToList();
        var sessions = ids.Take(limit).Select(id => new SessionDetails(
            id, 4_000, 0, false, new(id, new(null, null, null, null), "10.0.0.7", []), 2, 3, 1, [], ["/w"]));
        return Task.FromResult<SessionsById?>(new(150, [.. sessions], ids.Count > limit ? ids[limit] : null, [3]));
    }
}
