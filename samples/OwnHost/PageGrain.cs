namespace GrainKeeper.Samples.OwnHost;

/// <summary>An ordinary Orleans grain. The site's own servers store its state and its reminder.</summary>
internal sealed class PageGrain(
    [PersistentState("visits")] IPersistentState<PageVisits> visits, ILogger<PageGrain> logger)
    : Grain, IPageGrain, IRemindable
{
    public async Task<int> VisitAsync()
    {
        visits.State.Count++;
        await visits.WriteStateAsync();
        return visits.State.Count;
    }

    public async Task ReportEveryMinuteAsync()
    {
        if (await this.GetReminder("report") is null)
        {
            await this.RegisterOrUpdateReminder("report", TimeSpan.Zero, TimeSpan.FromMinutes(1));
        }
    }

    public Task ReceiveReminder(string reminderName, TickStatus status)
    {
        logger.LogInformation("Visits so far: {Count}", visits.State.Count);
        return Task.CompletedTask;
    }
}
