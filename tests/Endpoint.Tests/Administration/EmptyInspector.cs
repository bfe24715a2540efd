using GrainKeeper.Contracts.Inspection;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Inspection;

namespace GrainKeeper.Endpoint.Tests.Administration;

/// <summary>An ensemble that knows nothing about its clients.</summary>
internal sealed class EmptyInspector : IEnsembleInspector
{
    public Task<InspectionReport> AnswerAsync(string tree, Credentials caller, InspectionQuery query) =>
        Task.FromResult(new InspectionReport());

    public Task<InspectionReport> EndSessionAsync(string tree, Credentials caller, long session) =>
        Task.FromResult(new InspectionReport());
}
