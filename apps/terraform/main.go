// The Terraform and OpenTofu provider for Blixard; README.md has the design.
//
// This file has the provider's own settings, and lists its resources and data sources.
package main

import (
	"cmp"
	"context"
	"log"
	"os"

	"github.com/hashicorp/terraform-plugin-framework/datasource"
	"github.com/hashicorp/terraform-plugin-framework/provider"
	"github.com/hashicorp/terraform-plugin-framework/provider/schema"
	"github.com/hashicorp/terraform-plugin-framework/providerserver"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"
)

// No registry can exist under .internal, so nobody else can publish a provider at this address.
const providerAddress = "blixard.internal/blixard/blixard"

func main() {
	create := func() provider.Provider {
		return &blixard{usage: usageNotes{remains: map[string]bool{}, blocking: map[string]error{}}}
	}
	options := providerserver.ServeOpts{Address: providerAddress}
	if err := providerserver.Serve(context.Background(), create, options); err != nil {
		log.Fatal(err)
	}
}

// blixard is what all resources of one provider block share during one plan or apply.
type blixard struct {
	api   client
	disks diskHandover
	notes planNotes
	usage usageNotes
}

func (*blixard) Metadata(_ context.Context, _ provider.MetadataRequest, out *provider.MetadataResponse) {
	out.TypeName = "blixard"
}

func (*blixard) Schema(_ context.Context, _ provider.SchemaRequest, out *provider.SchemaResponse) {
	about := func(name string) string { return generated.Provider[name].Description }
	out.Schema.Attributes = map[string]schema.Attribute{
		"endpoints": schema.ListAttribute{Required: true, ElementType: types.StringType, Description: about("endpoints")},
		"token":     schema.StringAttribute{Optional: true, Sensitive: true, Description: about("token")},
		"ca":        schema.StringAttribute{Optional: true, Description: about("ca")},
	}
}

func (p *blixard) Configure(ctx context.Context, in provider.ConfigureRequest, out *provider.ConfigureResponse) {
	if !in.Config.Raw.IsFullyKnown() {
		out.Diagnostics.AddError("the provider's settings must be known when planning",
			"Create what they depend on first, for example with -target.")
		return
	}
	var config struct {
		Endpoints []string     `tfsdk:"endpoints"`
		Token     types.String `tfsdk:"token"`
		CA        types.String `tfsdk:"ca"`
	}
	if out.Diagnostics = in.Config.Get(ctx, &config); out.Diagnostics.HasError() {
		return
	}
	token := cmp.Or(config.Token.ValueString(), os.Getenv("BLIXARD_TOKEN"))
	report(&out.Diagnostics, p.api.configure(config.Endpoints, token, config.CA.ValueString()))
}

func (p *blixard) Resources(context.Context) (all []func() resource.Resource) {
	for _, k := range generated.Resources {
		all = append(all, func() resource.Resource { return &objectResource{k, p} })
	}
	return all
}

func (p *blixard) DataSources(context.Context) (all []func() datasource.DataSource) {
	for _, s := range generated.DataSources {
		all = append(all,
			func() datasource.DataSource { return &objectSource{s, &p.api} },
			func() datasource.DataSource { return &listSource{s, &p.api} })
	}
	return all
}
