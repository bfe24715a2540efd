namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Loses the first response, and sends the request again.</summary>
internal sealed class Repeater : DelegatingHandler
{
    protected override async Task<HttpResponseMessage> SendAsync(
        HttpRequestMessage request, CancellationToken cancellationToken)
    {
        (await base.SendAsync(request, cancellationToken)).Dispose();
        return await base.SendAsync(request, cancellationToken);
    }
}
